//! A member stays within its memory limit, and no client starves another. etcd has no such limits,
//! so these tests do nothing against it.

mod calls;
mod queue;
mod raw_floods;
mod small_requests;
mod tenants;
mod floods;
mod paging;
mod response_memory;
mod limits;
mod open_files;
mod threads;
mod honest_loads;
mod decoded_size;
mod deletes;
