//! The order in which waiting reads get a thread.

use std::collections::{BTreeMap, VecDeque};

/// One in this many page reads serves the page that has waited longest, so that no response
/// starves.
const OLDEST_PAGE_PERIOD: u64 = 4;

/// A read's place in the queue. Of two pages, the lesser ticket has the shorter response left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ticket {
    unread: Option<usize>,
    arrival: u64,
}

/// First come, first served, except among the pages of responses. They share their turns, and the
/// shortest remaining response goes first: in round-robin order, all would end as late as the last.
pub(crate) struct ReadQueue<R> {
    arrivals: u64,
    /// First the reads that are no pages, by arrival, and then the pages.
    reads: BTreeMap<Ticket, R>,
    /// The tickets of the pages, by arrival.
    pages: BTreeMap<u64, Ticket>,
    /// The places in the order of arrival that belong to pages. Any page may use any of them.
    /// Invariant: as many as `pages`.
    page_turns: VecDeque<u64>,
    served_pages: u64,
}

impl<R> Default for ReadQueue<R> {
    fn default() -> Self {
        let (reads, pages, page_turns) = Default::default();
        ReadQueue { arrivals: 0, reads, pages, page_turns, served_pages: 0 }
    }
}

impl<R> ReadQueue<R> {
    pub(crate) fn len(&self) -> usize {
        self.reads.len()
    }

    /// Adds a read. For a page, `unread` is the remaining length of its response.
    pub(crate) fn push(&mut self, read: R, unread: Option<usize>) -> Ticket {
        self.arrivals += 1;
        let ticket = Ticket { unread, arrival: self.arrivals };
        self.reads.insert(ticket, read);
        if unread.is_some() {
            self.pages.insert(ticket.arrival, ticket);
            self.page_turns.push_back(ticket.arrival);
        }
        ticket
    }

    pub(crate) fn pop(&mut self) -> Option<R> {
        let mut next = *self.reads.keys().next()?;
        let is_due = |turn: &mut u64| next.unread.is_some() || *turn < next.arrival;
        if self.page_turns.pop_front_if(is_due).is_some() {
            self.served_pages += 1;
            next = match self.served_pages.is_multiple_of(OLDEST_PAGE_PERIOD) {
                true => *self.pages.values().next()?,
                false => *self.reads.range(Ticket { unread: Some(0), arrival: 0 }..).next()?.0,
            };
        }
        self.cancel(next)
    }

    /// Removes a read, unless it has had its turn.
    pub(crate) fn cancel(&mut self, ticket: Ticket) -> Option<R> {
        self.pages.remove(&ticket.arrival);
        self.page_turns.truncate(self.pages.len());
        self.reads.remove(&ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(mut queue: ReadQueue<char>) -> String {
        std::iter::from_fn(|| queue.pop()).collect()
    }

    #[test]
    fn pages_of_short_responses_pass_other_pages_without_delaying_other_reads() {
        let mut queue = ReadQueue::default();
        for read in "9a5b1c".chars() {
            queue.push(read, read.to_digit(10).map(|unread| unread as usize));
        }
        assert_eq!(drain(queue), "1a5b9c");
    }

    #[test]
    fn short_responses_do_not_starve_a_long_one() {
        let mut queue = ReadQueue::default();
        queue.push('L', Some(1000));
        let served = (0..5).filter_map(|_| {
            queue.push('s', Some(1));
            queue.pop()
        });
        assert_eq!(String::from_iter(served), "sssLs");
    }

    #[test]
    fn only_a_waiting_page_gives_up_a_turn_when_it_is_cancelled() {
        let mut queue = ReadQueue::default();
        let [served, waiting, ..] = ['a', 'b', 'c'].map(|read| queue.push(read, Some(1)));
        queue.push('d', None);
        assert_eq!(queue.pop(), Some('a'));
        assert_eq!((queue.cancel(served), queue.cancel(waiting)), (None, Some('b')));
        assert_eq!(drain(queue), "cd");
    }
}
