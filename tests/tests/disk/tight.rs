//! Whatever etcd gets through with a small disk or quota, this server does.

use super::accident::Program;
use super::case_selection::select;
use super::marked_store::{compact, put};
use etcd_proto::etcdserverpb::TxnRequest;
use etcd_tests::process::server_is_ours;
use etcd_tests::random::usual_or_full;
use etcd_tests::wait::{PATIENCE, eventually};
use etcd_tests::{
    Client, Cluster, ClusterConfig, Failure, Fixture, Member, Release, Signal, SmallDisk,
};
use rand::rngs::StdRng;
use rand::{Rng as _, RngExt as _, SeedableRng as _};

const MIB: usize = 1 << 20;
/// A little less than the file that etcd allocates ahead for its WAL. A short life does without it.
const SPARE_WAL_MIB: usize = 58;

/// Puts values that do not compress. The keys with one first letter are a tenth of each file.
fn write(client: &Client, keys: impl Iterator<Item = usize>, bytes: usize) -> Result<(), Failure> {
    static NOISE: std::sync::LazyLock<bytes::Bytes> = std::sync::LazyLock::new(|| {
        let mut noise = vec![0; 2 * MIB];
        StdRng::seed_from_u64(0).fill_bytes(&mut noise);
        noise.into()
    });
    let value = |key: usize| NOISE.slice(key * bytes % MIB..).slice(..bytes);
    let puts: Vec<_> = keys.map(|key| put(&format!("{}/{key}", key % 10), value(key))).collect();
    puts.chunks((MIB / bytes).min(100)).try_for_each(|puts| {
        client.txn(TxnRequest { success: puts.to_vec(), ..TxnRequest::default() }).map(drop)
    })
}

fn patient_client(member: &Member) -> Client {
    member.client().with_deadline(PATIENCE * 2)
}

fn filled(members: usize, data_mib: usize, disk_mib: usize) -> (Vec<SmallDisk>, Cluster, Client) {
    let mut cluster = Cluster::prepare(&ClusterConfig::loopback(members));
    let mount = |member: &mut Member| {
        let disk = SmallDisk::mount(cluster.home.path().join(&member.name), disk_mib);
        member.set_data_dir(disk.path.join("data"));
        disk
    };
    let disks = cluster.members.iter_mut().map(mount).collect();
    cluster.start_all();
    let client = patient_client(&cluster.members[0]);
    write(&client, 0..data_mib * 10, MIB / 10).expect("there is room");
    cluster.wait_for_same_revision();
    (disks, cluster, client)
}

fn delete_tenths(client: &Client, tenths: std::ops::Range<usize>) {
    for tenth in tenths {
        eventually("a delete", || client.delete_prefix(&tenth.to_string()).ok());
    }
    compact(client).expect("a compaction");
}

#[test]
fn rewrites_need_the_room_of_one_file_and_refuse_no_put() {
    if !server_is_ours() {
        return;
    }
    let (disks, cluster, client) = filled(1, 130, 1024);
    disks[0].fill(64 * MIB);
    std::thread::scope(|scope| {
        let cleaner = scope.spawn(|| {
            let client = patient_client(&cluster.members[0]);
            client.delete_prefix("0/1").expect("a delete");
            delete_tenths(&client, 1..2);
            client.defragment().expect("a defragmentation");
            client.put("k", "v").expect("a put");
            delete_tenths(&client, 2..6);
        });
        while !cleaner.is_finished() {
            client.put("k", "v").expect("a put");
        }
    });
    eventually("the space of the deleted keys", || {
        (disks[0].free_bytes() + disks[0].reserved_bytes() > 110 * MIB).then_some(())
    });
}

#[test]
fn a_cluster_whose_disks_are_all_full_gets_out_by_deleting_and_compacting() {
    if !server_is_ours() {
        return;
    }
    let (disks, cluster, client) = filled(3, 72, 300);
    // The leader is first, so that a new one has to find out what the full member has.
    for (disk, member) in disks.iter().zip(&cluster.members).cycle().skip(cluster.leader()).take(3)
    {
        disk.fill(10 * MIB);
        member.process().wait_for_line("the disk is full");
    }
    delete_tenths(&client, 0..9);
    eventually("a put", || client.put("k", "v").ok());
    cluster.wait_for_same_revision();
}

/// Puts resume only with a quarter more space than they stop at, and rewrites must get there.
#[test]
fn a_member_that_refuses_puts_uses_all_its_room_for_rewrites() {
    if !server_is_ours() {
        return;
    }
    let (disks, cluster, client) = filled(1, 98, 1024);
    disks[0].fill(44 * MIB);
    cluster.members[0].process().wait_for_line("the disk is nearly full");
    delete_tenths(&client, 0..2);
    client.defragment().expect("a defragmentation");
    eventually("a put", || client.put("k", "v").ok());
}

/// Takes what the members give up, until each refuses puts and its disk has no byte free.
fn fill_to_the_last_byte(disks: &[SmallDisk], cluster: &Cluster) {
    eventually("disks that stay full", || {
        disks.iter().for_each(|disk| drop(disk.fill_beside_reserves(0)));
        let is_noticed = |member: &Member| {
            member.process().lines().iter().any(|line| {
                line.contains("the disk is nearly full") || line.contains("the disk is full")
            })
        };
        let is_full = disks.iter().all(|disk| disk.free_bytes() == 0);
        (is_full && cluster.members.iter().all(is_noticed)).then_some(())
    });
}

#[test]
fn a_cluster_with_no_byte_free_restarts_and_gets_out_without_help() {
    if !server_is_ours() {
        return;
    }
    let (disks, mut cluster, client) = filled(3, 40, 200);
    fill_to_the_last_byte(&disks, &cluster);
    cluster.members.iter_mut().for_each(Member::kill);
    disks.iter().for_each(|disk| drop(disk.fill_beside_reserves(0)));
    cluster.start_all();
    delete_tenths(&client, 0..9);
    for member in &cluster.members {
        patient_client(member).defragment().expect("a defragmentation");
    }
    eventually("a put", || client.put("k", "v").ok());
    cluster.wait_for_same_revision();
}

/// etcd goes on with the space that it has allocated for its WAL.
#[test]
fn puts_go_on_for_a_while_after_another_program_has_filled_the_disk() {
    let (disks, cluster, client) = filled(1, 4, 300);
    for _ in 0..3 {
        write(&client, 0..40, MIB / 10).expect("there is room");
    }
    compact(&client).expect("a compaction");
    // etcd reuses the pages that a compaction has freed only after another commit.
    client.put("k", "v").expect("a put");
    compact(&client).expect("a compaction");
    if server_is_ours() {
        eventually("a reserve", || (disks[0].reserved_bytes() > 90 * MIB).then_some(()));
    }
    // Otherwise the member would give up its reserve to the program that is still writing.
    cluster.members[0].process().pause();
    disks[0].fill_beside_reserves(0);
    cluster.members[0].process().signal(Signal::CONT);
    for _ in 0..20 {
        write(&client, 0..10, MIB / 10).expect("a put");
        compact(&client).expect("a compaction");
    }
}

#[derive(Debug)]
struct Life {
    seed: u64,
    live_mib: usize,
    value_bytes: usize,
    /// The share of the keys that are overwritten between two compactions.
    overwritten: f64,
    defrag_probability: f64,
}

impl Life {
    /// Returns the greatest size of the database, and the most that was used of the disk. The
    /// error is `None` if the member does not start.
    fn run(
        &self,
        program: Program,
        quota: i64,
        disk_mib: usize,
    ) -> Result<(i64, usize), Option<Failure>> {
        let (fixture, mut random) = (Fixture::new(), StdRng::seed_from_u64(self.seed));
        let disk = SmallDisk::mount(fixture.home().join("disk"), disk_mib);
        let mut member = fixture.member(&[&format!("--quota-backend-bytes={quota}")]);
        member.program = program;
        member.set_data_dir(disk.path.join("data"));
        member.start();
        if member.stays_unready(PATIENCE) {
            return Err(None);
        }
        let (client, keys) = (patient_client(&member), self.live_mib * MIB / self.value_bytes);
        write(&client, 0..keys, self.value_bytes)?;
        let mut peak = (0, 0);
        for _ in 0..(2.0 / self.overwritten) as usize {
            let some = (0..keys).filter(|key| *key == 0 || random.random_bool(self.overwritten));
            write(&client, some, self.value_bytes)?;
            compact(&client)?;
            peak.0 = client.status()?.db_size.max(peak.0);
            peak.1 = (disk_mib - disk.free_bytes() / MIB).max(peak.1);
            if random.random_bool(self.defrag_probability) {
                client.defragment()?;
            }
        }
        Ok(peak)
    }
}

#[test]
fn compacted_revisions_do_not_count_against_the_quota() {
    let life = Life {
        seed: 1,
        live_mib: 4,
        value_bytes: 100_000,
        overwritten: 0.1,
        defrag_probability: 0.0,
    };
    let quota = 7 * MIB as i64;
    if server_is_ours() {
        assert!(life.run(None, quota, 2000).expect("it fits").0 < quota);
    }
}

/// The quota and the disk are the smallest that etcd has needed, with room for one more request.
#[test]
fn a_random_life_fits_into_the_quota_and_the_disk_that_etcd_needs() {
    for seed in select(0..10_000, usual_or_full(1, 5)) {
        let mut random = StdRng::seed_from_u64(seed);
        let life = Life {
            seed,
            live_mib: random.random_range(1..usual_or_full(20, 150)),
            value_bytes: random.random_range(2000..4000) << random.random_range(0..8),
            overwritten: random.random_range(0.05..0.5),
            defrag_probability: random.random_range(0.0..0.1),
        };
        let etcd = |quota, disk_mib| life.run(Some(Release::V3_7.server()), quota, disk_mib);
        let (size, disk_mib) = etcd(0, 2000).expect("there is room");
        let quota = size + 2 * MIB as i64;
        let smaller = Some(disk_mib - SPARE_WAL_MIB).filter(|it| etcd(quota, *it).is_ok());
        let disk_mib = smaller.unwrap_or(disk_mib);
        if server_is_ours() {
            let ours = life.run(None, quota, disk_mib);
            let fits = ours.as_ref().is_ok_and(|peak| peak.0 < quota);
            assert!(fits, "{life:?} with a quota of {quota} on {disk_mib} MiB: {ours:?}");
        }
    }
}

#[test]
fn a_life_fits_on_a_disk_that_holds_one_file_of_etcds_wal_and_its_database() {
    let life = Life {
        seed: 1,
        live_mib: 12,
        value_bytes: 100_000,
        overwritten: 0.2,
        defrag_probability: 0.0,
    };
    life.run(None, 0, 84).expect("it fits");
}
