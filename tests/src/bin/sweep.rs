//! The program behind `cargo xtask sweep`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Mutex;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use etcd_tests::Release;
use etcd_tests::hosts::{CONDITIONS, Condition};
use etcd_tests::process::server_program;
use etcd_tests::routines::Pair;
use etcd_tests::sweep::{self, Cell, Counts};

/// Runs this server and etcd 3.7.5 with default flags on slow disks, links and processors, and on unusual hosts, and takes
/// operators' routines on both in faulty networks. Fails if this server is worse at any point. Needs root.
#[derive(Parser)]
#[command(bin_name = "cargo xtask sweep")]
struct Arguments {
    /// Run only the rows whose names contain this text. Those of routines begin with "routine", and those of hosts
    /// with "host:". The text "slow:" selects all slow clusters.
    #[arg(long, default_value = "")]
    only: String,
    /// The clusters that run at the same time. They mostly wait.
    #[arg(long, default_value = "8")]
    lanes: NonZeroUsize,
    /// The server of an earlier release, for the routine "upgrade".
    #[arg(long, value_name = "PATH")]
    upgrade_from: Option<PathBuf>,
    /// Draw the results of slow clusters into this SVG file.
    #[arg(long, value_name = "FILE")]
    map: Option<PathBuf>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let verdicts = [slow_clusters(&arguments)?, hosts(&arguments), routines(&arguments)].concat();
    ensure!(!verdicts.is_empty(), "no row has `{}` in its name", arguments.only);
    let (worse, all) = (verdicts.iter().filter(|is_worse| **is_worse).count(), verdicts.len());
    ensure!(worse == 0, "this server is worse than etcd at {worse} of {all} points");
    println!("This server is no worse than etcd at all {all} points.");
    Ok(())
}

/// Returns for each point whether this server is worse.
fn slow_clusters(arguments: &Arguments) -> Result<Vec<bool>> {
    let is_selected = |name: &str| arguments.only == "slow:" || name.contains(&arguments.only);
    let rows = sweep::rows().into_iter().filter(|row| is_selected(&row.name));
    let points = rows.flat_map(|row| row.points.into_iter().map(move |it| (row.name.clone(), it)));
    let (etcd, heading) = (Release::V3_7.server(), "puts / failed calls / elections");
    let cells = in_lanes(arguments.lanes, heading, points.collect(), |(row, (label, slowness))| {
        let [this, etcd] = [None, Some(&*etcd)].map(|it| Counts::measure(slowness, it));
        let cell = Cell { row, label, this, etcd };
        print(&cell);
        cell
    });
    if let Some(file) = &arguments.map {
        std::fs::write(file, sweep::draw(&cells))
            .with_context(|| format!("writing {}", file.display()))?;
    }
    Ok(cells.iter().map(|cell| cell.this.is_worse_than(cell.etcd)).collect())
}

/// Returns for each condition of the host whether this server fails under it.
fn hosts(arguments: &Arguments) -> Vec<bool> {
    let name = |condition: &Condition| format!("host: {}", condition.name);
    let conditions = CONDITIONS.into_iter().filter(|it| name(it).contains(&arguments.only));
    let programs = [server_program(), Release::V3_7.server()];
    let heading = "whether a lone member starts, takes writes and restarts";
    in_lanes(arguments.lanes, heading, conditions.collect(), |condition| {
        let [this, etcd] = programs.each_ref().map(|program| condition.run_on(program));
        let show = |outcome: &Result<()>| match outcome {
            Ok(()) => "yes".to_owned(),
            Err(reason) => format!("NO ({reason:#})"),
        };
        println!("{:52} etcd {}   this {}", name(&condition), show(&etcd), show(&this));
        this.is_err()
    })
}

/// Returns for each routine and condition whether this server is worse.
fn routines(arguments: &Arguments) -> Vec<bool> {
    let name = |pair: &Pair| format!("routine {}", pair.name());
    let (server, earlier) = (server_program(), arguments.upgrade_from.as_deref());
    let pairs = Pair::all().filter(|it| name(it).contains(&arguments.only));
    let pairs = pairs.filter(|it| earlier.is_some() || !it.is_upgrade()).collect();
    let earlier = earlier.unwrap_or(&server);
    let heading =
        "members that serve after each step (x: it fails), and the longest pause of writes";
    in_lanes(arguments.lanes, heading, pairs, |pair| {
        let (name, etcd) = (name(&pair), pair.run_on_etcd());
        let this = pair.run_on(&server, earlier, &etcd);
        let difference = this.serves_less_than_etcd().or(this.pauses_longer_than(&etcd));
        let row = format!("{name:52} this {this}   etcd {etcd}");
        match &difference {
            Some(reason) => println!("{row}  WORSE: {reason}; see {}", this.keep_files().display()),
            None => println!("{row}"),
        }
        difference.is_some()
    })
}

/// Runs the points on this many threads, and returns their results in order.
fn in_lanes<P: Send, R: Send>(
    lanes: NonZeroUsize,
    heading: &str,
    points: Vec<P>,
    run: impl Fn(P) -> R + Sync,
) -> Vec<R> {
    if !points.is_empty() {
        println!("{heading}");
    }
    let waiting = Mutex::new(points.into_iter().enumerate());
    let next = || waiting.lock().expect("no panic").next();
    let lane = || Vec::from_iter(std::iter::from_fn(next).map(|(number, it)| (number, run(it))));
    let mut results: Vec<_> = thread::scope(|scope| {
        let lanes: Vec<_> = (0..lanes.get()).map(|_| scope.spawn(lane)).collect();
        lanes.into_iter().flat_map(|lane| lane.join().expect("each cluster starts")).collect()
    });
    results.sort_by_key(|(number, _)| *number);
    results.into_iter().map(|(_, result)| result).collect()
}

fn print(Cell { row, label, this, etcd }: &Cell) {
    let show = |Counts { puts, failed, elections }: &Counts| {
        format!("{puts:3} / {failed:2} / {elections:2}")
    };
    let verdict = if this.is_worse_than(*etcd) { "  WORSE" } else { "" };
    println!("{row:34} {label:>11}   this {}   etcd {}{verdict}", show(this), show(etcd));
}
