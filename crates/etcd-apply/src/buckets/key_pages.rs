//! Makes the pages of a large bucket `key`, one run of leaves at a time. Measuring them needs no values.

use std::mem::{replace, take};
use std::ops::ControlFlow;

use etcd_bolt::{BoltWriter, LeafRun, RunLayout};
use etcd_storage::{Table, View};

use crate::Error;

/// A run ends with the leaf that gives it this size.
const RUN_BYTES: usize = 32 << 10;

/// What measuring has found out about the rows of one view.
#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct KeyPages {
    /// Whether they need more than one run.
    pub(crate) is_large: bool,
    pub(crate) longest_value_bytes: usize,
}

impl KeyPages {
    /// Adds the layout of the rows to `writer`, but only if they are large.
    pub(crate) fn measure(view: &View<'_>, writer: &mut BoltWriter<'_>) -> Result<KeyPages, Error> {
        let (mut pages, mut layout) = (KeyPages::default(), RunLayout::default());
        let mut add = |key: &[u8], value_bytes| {
            if starts_run(&layout, key, value_bytes) {
                pages.is_large = true;
                writer.measure_leaves(&take(&mut layout))?;
            }
            pages.longest_value_bytes = pages.longest_value_bytes.max(value_bytes);
            layout.pair(key, value_bytes)
        };
        let mut result = Ok(());
        view.scan_lengths(|key, length| until_error(&mut result, add(key, length)))?;
        result?;
        if pages.is_large {
            writer.measure_leaves(&layout)?;
        }
        Ok(pages)
    }

    /// Writes rows of a view that was measured as large, in whole runs, until `left` bytes are used up. Returns the key
    /// of the next row.
    pub(crate) fn write(
        view: &View<'_>,
        from: &[u8],
        left: &mut usize,
        writer: &mut BoltWriter<'_>,
    ) -> Result<Option<Vec<u8>>, Error> {
        let (mut run, mut next, mut result) = (LeafRun::with_capacity(0), None, Ok(()));
        view.scan(Table::Key, from..&[], |key, value| {
            if starts_run(run.layout(), key, value.len()) {
                let bytes = run.layout().byte_size();
                *left = left.saturating_sub(bytes);
                if *left == 0 {
                    next = Some(key.to_vec());
                    return ControlFlow::Break(());
                }
                let full = replace(&mut run, LeafRun::with_capacity(bytes.min(2 * RUN_BYTES)));
                until_error(&mut result, writer.leaves(full))?;
            }
            until_error(&mut result, run.pair(key, value))
        })?;
        result?;
        writer.leaves(run)?;
        Ok(next)
    }
}

fn starts_run(last: &RunLayout, key: &[u8], value_bytes: usize) -> bool {
    last.byte_size() >= RUN_BYTES && last.starts_leaf(key, value_bytes)
}

/// Ends a scan at the first error, and keeps that.
fn until_error<E>(kept: &mut Result<(), E>, result: Result<(), E>) -> ControlFlow<()> {
    *kept = result;
    if kept.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}
