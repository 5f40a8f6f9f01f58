//! The program behind `cargo xtask sweep`.

#![expect(clippy::print_stdout, reason = "it prints its results")]

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Mutex;
use std::thread;

use anyhow::{Context as _, Result, ensure};
use clap::Parser;
use etcd_tests::Release;
use etcd_tests::sweep::{self, Cell, Counts};

/// Runs this server and etcd 3.7.5 with default flags on slow disks, links and processors. Fails if this server is
/// worse at any point. Needs root.
#[derive(Parser)]
#[command(bin_name = "cargo xtask sweep")]
struct Arguments {
    /// Run only the rows whose names contain this text.
    #[arg(long, default_value = "")]
    only: String,
    /// The clusters that run at the same time. They mostly wait.
    #[arg(long, default_value = "8")]
    lanes: NonZeroUsize,
    /// Draw the results into this SVG file.
    #[arg(long, value_name = "FILE")]
    map: Option<PathBuf>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let rows = sweep::rows().into_iter().filter(|row| row.name.contains(&arguments.only));
    let points: Vec<_> =
        rows.flat_map(|row| row.points.into_iter().map(move |it| (row.name.clone(), it))).collect();
    ensure!(!points.is_empty(), "no row has `{}` in its name", arguments.only);
    let (etcd, waiting) = (Release::V3_7.server(), Mutex::new(points.into_iter().enumerate()));
    let next = || waiting.lock().expect("no panic").next();
    let lane = || {
        let run = |(number, (row, (label, slowness)))| {
            let [this, etcd] = [None, Some(&*etcd)].map(|it| Counts::measure(slowness, it));
            let cell = Cell { row, label, this, etcd };
            print(&cell);
            (number, cell)
        };
        std::iter::from_fn(next).map(run).collect::<Vec<_>>()
    };
    println!("puts / failed calls / elections");
    let mut cells: Vec<_> = thread::scope(|scope| {
        let lanes: Vec<_> = (0..arguments.lanes.get()).map(|_| scope.spawn(lane)).collect();
        lanes.into_iter().flat_map(|lane| lane.join().expect("each cluster starts")).collect()
    });
    cells.sort_by_key(|(number, _)| *number);
    let cells: Vec<_> = cells.into_iter().map(|(_, cell)| cell).collect();
    if let Some(file) = &arguments.map {
        std::fs::write(file, sweep::draw(&cells))
            .with_context(|| format!("writing {}", file.display()))?;
    }
    let worse = cells.iter().filter(|cell| cell.this.is_worse_than(cell.etcd)).count();
    ensure!(worse == 0, "this server is worse than etcd at {worse} of {} points", cells.len());
    println!("This server is no worse than etcd at all {} points.", cells.len());
    Ok(())
}

fn print(Cell { row, label, this, etcd }: &Cell) {
    let show = |Counts { puts, failed, elections }: &Counts| {
        format!("{puts:3} / {failed:2} / {elections:2}")
    };
    let verdict = if this.is_worse_than(*etcd) { "  WORSE" } else { "" };
    println!("{row:34} {label:>11}   this {}   etcd {}{verdict}", show(this), show(etcd));
}
