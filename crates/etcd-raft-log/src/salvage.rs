//! Reads the valid frames of a log that may be too damaged to open.

use std::collections::BTreeMap;
use std::path::Path;

use etcd_disk::{Error, read_around_errors};

use crate::directory::{segment_numbers, segment_path};
use crate::frame::{ALIGNMENT, Change, Frame};
use crate::newest_frame::NewestFrame;

/// One finding of [`salvage`].
#[derive(Debug)]
pub enum SalvagedLog<'r> {
    /// An entry, by its index. Entries come last, in order.
    Entry(u64, &'r [u8]),
    /// One bit of this file has flipped. It was corrected in what is read, so nothing is lost.
    Corrected(&'r Path),
    /// Something is damaged or missing.
    Damage(Error),
}

/// Passes the damage to `visit`, and then the entries, which may have gaps.
pub fn salvage(directory: &Path, visit: &mut dyn FnMut(SalvagedLog<'_>)) {
    let mut corrected = Vec::new();
    let mut report = |error| visit(SalvagedLog::Damage(error));
    let (mut entries, mut last) = (BTreeMap::new(), None::<u64>);
    for number in segment_numbers(directory).map_err(&mut report).unwrap_or_default() {
        let path = segment_path(directory, number);
        let mut bytes = read_around_errors(&path).map_err(&mut report).unwrap_or_default();
        let (mut offset, mut end) = (0, 0);
        while let Some(rest) = bytes.get_mut(offset..) {
            if offset == end && Frame::correct_one_bit(rest, number) {
                corrected.push(path.clone());
            }
            let rest = &*rest;
            // A client can store a value that looks like a frame, but cannot guess a frame number
            // close to the last one.
            let is_near = |it: &Frame<'_>| {
                last.is_none_or(|last| (1..1 << 32).contains(&it.header.number.wrapping_sub(last)))
            };
            let Some(frame) = Frame::read(rest, number).filter(is_near) else {
                offset += ALIGNMENT;
                continue;
            };
            if offset > end || last.is_some_and(|last| frame.header.number != last + 1) {
                report(Error::damaged(&path, format!("records before byte {offset} are lost")));
            }
            for change in frame.changes().unwrap_or_default() {
                match change {
                    Change::Entry { index, at, .. } => _ = entries.insert(index, rest[at].to_vec()),
                    Change::TruncateFrom(index) => _ = entries.split_off(&index),
                    Change::PurgeThrough(index) => entries.retain(|kept, _| *kept > index),
                    Change::Mark { .. } | Change::End => {}
                }
            }
            offset += frame.padded_len();
            (last, end) = (Some(frame.header.number), offset);
        }
    }
    let newest = NewestFrame::read(directory).map_err(&mut report).map_or(0, |it| it.id().frame);
    if last < Some(newest) {
        report(Error::damaged(directory, "the last records of the log are lost"));
    }
    corrected.iter().for_each(|path| visit(SalvagedLog::Corrected(path)));
    entries.into_iter().for_each(|(index, record)| visit(SalvagedLog::Entry(index, &record)));
}
