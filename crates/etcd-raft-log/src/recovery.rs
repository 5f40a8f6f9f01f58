//! Reads the log at a start. The result holds everything that was ever reported as written, or is
//! an error.

use std::collections::VecDeque;
use std::fs;

use etcd_disk::{Error, read_twice};

use crate::directory::{Directory, SEGMENT_BYTES};
use crate::frame::{ALIGNMENT, Frame};
use crate::index::{LogIndex, Segment};
use crate::newest_frame;

/// The unit in which unused space is searched; a multiple of [`ALIGNMENT`].
const PAGE: usize = 4096;

#[derive(Debug)]
pub(crate) struct Recovered {
    pub(crate) index: LogIndex,
    pub(crate) end: LogEnd,
}

/// The end of the log, where the next frame is written.
#[derive(Debug)]
pub(crate) struct LogEnd {
    /// The last segment; `None` if there is none, or if it is full.
    pub(crate) segment: Option<Segment>,
    /// The offset in the last segment at which the next frame starts.
    pub(crate) offset: u64,
    /// The number of the last frame; zero if there is none.
    pub(crate) frame: u64,
    /// The number of the last segment; zero if there is none.
    pub(crate) segment_number: u64,
}

/// Where the valid frames of a segment end.
struct SegmentEnd {
    offset: usize,
    /// The number of the last valid frame.
    frame: u64,
    /// Whether that frame ends the segment.
    is_full: bool,
}

/// A valid frame that may not be synced: no later frame says that it was.
struct MaybeUnsynced {
    number: u64,
    segment: u64,
    offset: usize,
}

/// Reads all segments.
///
/// An invalid frame at the end of the log is dropped if nothing proves that it had been synced:
/// then a crash interrupted the write, and it was never reported as written.
///
/// # Errors
/// `Damaged` if anything is missing that had been synced. Nothing was changed on disk then.
pub(crate) fn recover(directory: &Directory) -> Result<Recovered, Error> {
    let numbers = directory.segments()?;
    // After a power failure, removed segments may reappear. A gap in the numbers follows them.
    let gap = numbers.windows(2).rposition(|pair| pair[0] + 1 != pair[1]);
    let (removed, numbers) = numbers.split_at(gap.map_or(0, |gap| gap + 1));
    let mut index = LogIndex::default();
    let mut end = LogEnd { segment: None, offset: 0, frame: 0, segment_number: 0 };
    let (newest, mut empty, mut torn_bytes) = (directory.newest(), None, 0);
    let (mut unsynced, mut segment_ends) = (VecDeque::new(), Vec::new());
    for (segment_index, number) in numbers.iter().enumerate() {
        let (path, is_last) = (directory.segment_path(*number), segment_index + 1 == numbers.len());
        let damaged = |reason: String| Error::damaged(&path, reason);
        let bytes = read_twice(&path, || fs::read(&path))?;
        let first = (segment_index > 0).then_some(end.frame + 1);
        let valid = read_segment(&mut index, *number, &bytes, first, end.frame, &mut unsynced)
            .map_err(|offset| damaged(format!("unknown operation at byte {offset}")))?;
        let rest = bytes.get(valid.offset..).unwrap_or_default();
        let has_synced_frames = *number <= newest.segment;
        if !valid.is_full && has_synced_frames && (bytes.len() as u64) < SEGMENT_BYTES {
            let reason = format!("only {} of its {SEGMENT_BYTES} bytes are left", bytes.len());
            return Err(damaged(reason));
        }
        // A later segment, or a later frame in this one, may prove that the next frame had been
        // synced.
        let next = (segment_index > 0 || valid.offset > 0).then_some(valid.frame + 1);
        let is_missing = valid.offset == 0 && has_synced_frames;
        if !valid.is_full && (!is_last || is_missing || was_synced(rest, *number, next)) {
            let reason = format!("the record at byte {} is unreadable", valid.offset);
            return Err(damaged(reason));
        }
        if valid.offset == 0 {
            empty = Some(*number);
            break;
        }
        let last_used = used_pages(rest).last().filter(|_| !valid.is_full);
        torn_bytes = last_used.map_or(0, |page| rest.len().min(page + PAGE));
        let segment = directory.open_segment(*number)?;
        index.push_segment(segment.clone());
        let (offset, frame) = (valid.offset as u64, valid.frame);
        segment_ends.push((segment.clone(), offset));
        let segment = (!valid.is_full).then_some(segment);
        end = LogEnd { segment, offset, frame, segment_number: *number };
    }
    check_complete(directory, &index, &end, numbers.first())?;
    for number in removed.iter().chain(&empty) {
        directory.remove(*number)?;
    }
    if let Some(segment) = &end.segment {
        directory.extend(segment)?;
        directory.zero(segment, end.offset, torn_bytes)?;
    }
    for (segment, end) in segment_ends {
        let first = unsynced.iter().find(|frame| frame.segment == segment.number);
        if let Some(MaybeUnsynced { offset, .. }) = first {
            directory.rewrite(&segment, *offset as u64..end)?;
        }
    }
    Ok(Recovered { index, end })
}

/// Checks that nothing is missing before the first segment or at the end of the log.
fn check_complete(
    directory: &Directory,
    index: &LogIndex,
    end: &LogEnd,
    first_segment: Option<&u64>,
) -> Result<(), Error> {
    let missing = |number| Error::damaged(&directory.segment_path(number), "the file is missing");
    let checked = first_segment.map_or(Ok(()), |first| index.check_first_segment(*first));
    checked.map_err(missing)?;
    let newest = directory.newest();
    if end.segment_number < newest.segment {
        return Err(missing(newest.segment));
    }
    if end.frame < newest.frame {
        let missing = newest.frame - end.frame;
        let reason = format!(
            "it is an older copy, and its last {missing} writes are missing (to go on without them, \
             remove the file {} beside it)",
            newest_frame::NAME
        );
        return Err(Error::damaged(&directory.segment_path(end.segment_number), reason));
    }
    Ok(())
}

/// Applies the valid frames at the start of a segment to the index. `first` is the number that the
/// first of them must have, if it is known; `before` is the last frame of the segment before.
///
/// # Errors
/// The offset of a valid frame with an operation that this version does not know.
fn read_segment(
    index: &mut LogIndex,
    segment: u64,
    bytes: &[u8],
    first: Option<u64>,
    before: u64,
    unsynced: &mut VecDeque<MaybeUnsynced>,
) -> Result<SegmentEnd, usize> {
    let mut end = SegmentEnd { offset: 0, frame: before, is_full: false };
    let mut expected = first;
    while !end.is_full
        && let Some(frame) = Frame::read(bytes.get(end.offset..).unwrap_or_default(), segment)
        && expected.is_none_or(|expected| frame.header.number == expected)
    {
        let changes = frame.changes().ok_or(end.offset)?;
        end.is_full = index.apply(segment, end.offset as u64, changes);
        end.frame = frame.header.number;
        expected = Some(end.frame + 1);
        unsynced.push_back(MaybeUnsynced { number: end.frame, segment, offset: end.offset });
        while unsynced.pop_front_if(|earlier| earlier.number <= frame.header.synced).is_some() {}
        end.offset += frame.padded_len();
    }
    Ok(end)
}

/// Whether the invalid frame at the start of `rest` had been synced: then a later frame in `rest`
/// says so.
fn was_synced(rest: &[u8], segment: u64, frame: Option<u64>) -> bool {
    let offsets =
        used_pages(rest).flat_map(|page| (page..rest.len().min(page + PAGE)).step_by(ALIGNMENT));
    offsets.map(|offset| &rest[offset..]).any(|bytes| {
        Frame::has_magic(bytes, segment)
            && Frame::read(bytes, segment)
                .is_some_and(|later| later.header.proves_synced(frame, rest.len()))
    })
}

/// The offsets of all pages that are not filled with zeros, as preallocated ones are.
fn used_pages(bytes: &[u8]) -> impl Iterator<Item = usize> {
    let pages = bytes.chunks(PAGE).zip((0..).step_by(PAGE));
    pages.filter(|(page, _)| **page != [0; PAGE][..page.len()]).map(|(_, offset)| offset)
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;
    use std::os::unix::fs::FileExt;
    use std::path::Path;
    use std::sync::mpsc;

    use bytes::Bytes;

    use super::ALIGNMENT;
    use crate::frame::{FrameHeader, FrameWriter};
    use crate::{Log, LogOperation, LogOptions, newest_frame};

    fn append(log: &Log, first_index: u64, record: Vec<u8>) {
        let (done, written) = mpsc::channel();
        let records = vec![Bytes::from(record)];
        let append = LogOperation::Append { first_index, records };
        log.submit(
            vec![append],
            Some(Box::new(move |result| done.send(result).expect("the test waits"))),
        );
        written.recv().expect("the callback runs").expect("written");
    }

    fn open(directory: &Path) -> Log {
        Log::open(directory, &LogOptions::default()).expect("a log")
    }

    /// A value that consists of valid frames, as a malicious client could put it.
    fn forged_frames() -> Vec<u8> {
        let frames = (1..=64).flat_map(|number| {
            let mut frame = FrameWriter::default();
            frame.clear();
            frame.add_end();
            frame.finish(FrameHeader { segment: 1, number, synced: number - 1 }).to_vec()
        });
        frames.collect()
    }

    #[test]
    fn a_value_that_imitates_frames_is_not_taken_for_frames() {
        let directory = tempfile::tempdir().expect("a directory");
        let log = open(directory.path());
        append(&log, 1, b"kept".to_vec());
        drop(log);
        let segment = directory.path().join("0000000000000001.segment");
        let before = std::fs::read(&segment).expect("a file");
        let log = open(directory.path());
        // Repeat the value at each shift, so that one copy has the alignment of a frame.
        let record: Vec<_> = (0..ALIGNMENT)
            .flat_map(|shift| {
                [vec![0; shift], forged_frames(), vec![0; ALIGNMENT - shift]].concat()
            })
            .collect();
        append(&log, 2, record);
        drop(log);
        // A crash has lost the start of the last frame.
        let after = std::fs::read(&segment).expect("a file");
        let at = before.iter().zip(&after).position(|(before, after)| before != after);
        let file = OpenOptions::new().write(true).open(&segment).expect("a file");
        file.write_all_at(&[0; 8], at.expect("a change") as u64).expect("written");
        drop(file);
        // The crash has also lost the file that names the frame.
        std::fs::remove_file(directory.path().join(newest_frame::NAME)).expect("removed");
        assert_eq!(open(directory.path()).indexes(), 1..2);
    }
}
