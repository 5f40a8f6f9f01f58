//! The points of the sweep.

use std::time::Duration;

use super::slow_cluster::{Event, Slowness};
use crate::peer_latency::Link;

const SYNC_MS: [u64; 5] = [100, 600, 1_200, 2_500, 5_000];
const ROUND_TRIP_MS: [u64; 5] = [100, 600, 1_100, 2_000, 3_000];
const CONNECT_MS: [u64; 3] = [500, 1_500, 5_000];
const KILOBITS: [u32; 2] = [2_000, 500];

/// One kind of slowness, from mild to severe.
pub struct Row {
    /// What is slow.
    pub name: String,
    /// Each point with its label.
    pub points: Vec<(String, Slowness)>,
}

/// All rows of the map.
pub fn rows() -> Vec<Row> {
    let none = Slowness::default();
    let disks = [
        ("a lone member", Slowness { is_lone: true, disks: 1, ..none }),
        ("the leader", Slowness { disks: 1, ..none }),
        ("two of three", Slowness { disks: 2, ..none }),
        ("all three", Slowness { disks: 3, ..none }),
    ];
    let syncs = |name: String, base: Slowness, times: &[u64]| {
        row(name, times, |sync| Slowness { sync, ..base })
    };
    let mut rows = Vec::new();
    for (who, base) in disks {
        rows.push(syncs(format!("syncs: {who}"), base, &SYNC_MS));
        let bursty = Slowness { is_bursty: true, ..base };
        rows.push(syncs(format!("syncs: {who}, in bursts"), bursty, &SYNC_MS[2..]));
    }
    let [(_, lone), .., (_, all)] = disks;
    let (restart, kill) = (Event::Restart, Event::KillLeader);
    rows.push(syncs(
        "syncs: a lone member starts".into(),
        Slowness { event: restart, ..lone },
        &SYNC_MS[1..4],
    ));
    rows.push(syncs(
        "syncs: all three, the leader dies".into(),
        Slowness { event: kill, ..all },
        &SYNC_MS[2..],
    ));
    for (name, event) in [("round trips", Event::None), ("round trips: the leader dies", kill)] {
        let point = |round_trip| Slowness { link: Link { round_trip, ..none.link }, event, ..none };
        rows.push(row(name.into(), &ROUND_TRIP_MS, point));
    }
    rows.push(row("new connections: all start".into(), &CONNECT_MS, |connect_delay| Slowness {
        link: Link { connect_delay, ..none.link },
        event: restart,
        ..none
    }));
    let thin = |kilobits: u32| {
        let link = Link { bytes_per_second: Some(kilobits * 1000 / 8), ..none.link };
        (format!("{kilobits} kbit/s"), Slowness { link, ..none })
    };
    rows.push(Row {
        name: "a thin link, values of 16 KiB".into(),
        points: KILOBITS.map(thin).into(),
    });
    let starved = ("a tenth".to_owned(), Slowness { is_starved: true, ..none });
    rows.push(Row { name: "processor time".into(), points: vec![starved] });
    rows
}

fn row(name: String, milliseconds: &[u64], point: impl Fn(Duration) -> Slowness) -> Row {
    let times = milliseconds.iter().map(|time| Duration::from_millis(*time));
    Row {
        name,
        points: times.map(|time| (format!("{} s", time.as_secs_f64()), point(time))).collect(),
    }
}
