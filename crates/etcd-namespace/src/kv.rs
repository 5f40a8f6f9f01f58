//! Ranges, puts and deletes. The patterns have no `..`, so a new field does not compile until it is known to hold no key,
//! or is translated.

use etcd_proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse,
    RangeStreamResponse,
};

use crate::{Keyed, Namespace};

impl Keyed for RangeRequest {
    fn add_prefix(&mut self, namespace: &Namespace) -> usize {
        let RangeRequest {
            key,
            range_end,
            limit: _,
            revision: _,
            sort_order: _,
            sort_target: _,
            serializable: _,
            keys_only: _,
            count_only: _,
            min_mod_revision: _,
            max_mod_revision: _,
            min_create_revision: _,
            max_create_revision: _,
        } = self;
        namespace.prefix_range(key, range_end)
    }
}

impl Keyed for RangeResponse {
    fn strip_prefix(&mut self, namespace: &Namespace) {
        let RangeResponse { header: _, kvs, more: _, count: _ } = self;
        namespace.strip_all(kvs);
    }
}

impl Keyed for RangeStreamResponse {
    fn strip_prefix(&mut self, namespace: &Namespace) {
        let RangeStreamResponse { range_response } = self;
        if let Some(range) = range_response {
            range.strip_prefix(namespace);
        }
    }
}

impl Keyed for PutRequest {
    fn add_prefix(&mut self, namespace: &Namespace) -> usize {
        let PutRequest { key, value: _, lease: _, prev_kv: _, ignore_value: _, ignore_lease: _ } =
            self;
        namespace.prefix_key(key)
    }
}

impl Keyed for PutResponse {
    fn strip_prefix(&mut self, namespace: &Namespace) {
        let PutResponse { header: _, prev_kv } = self;
        namespace.strip_all(prev_kv);
    }
}

impl Keyed for DeleteRangeRequest {
    fn add_prefix(&mut self, namespace: &Namespace) -> usize {
        let DeleteRangeRequest { key, range_end, prev_kv: _ } = self;
        namespace.prefix_range(key, range_end)
    }
}

impl Keyed for DeleteRangeResponse {
    fn strip_prefix(&mut self, namespace: &Namespace) {
        let DeleteRangeResponse { header: _, deleted: _, prev_kvs } = self;
        namespace.strip_all(prev_kvs);
    }
}
