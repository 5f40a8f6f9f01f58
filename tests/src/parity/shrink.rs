//! Shrinks a script to the smallest one that still reproduces a difference.

use super::generate::Tree;
use super::operation::Step;
use super::pair::{Counterexample, Pair};
use super::reference::Program;
use super::servers::Subject;
use super::tokens::TokenType;
use std::time::{Duration, Instant};

/// The timeout for expected watch responses. It is short, since most attempts fail by timing out.
const WATCH_TIMEOUT: Duration = Duration::from_millis(1500);

/// An element of a script that can be shrunk.
pub(crate) enum Item {
    /// An operation.
    Step(Tree),
    /// The end of a sequence.
    Finish,
    /// A migration of the subject's data.
    Migrate,
}

/// The current value of an [`Item`].
#[derive(Clone)]
enum Fixed {
    Step(Step),
    Finish,
    Migrate,
}

/// Runs scripts on new servers.
struct Attempts<'a> {
    program: &'a Program,
    subject: &'a Subject,
    tokens: TokenType,
    title: String,
    deadline: Instant,
    /// The smallest counterexample so far.
    best: Counterexample,
}

/// Shrinks a script for at most `limit`. Returns `None` if the difference is not reproduced.
pub(crate) async fn shrink(
    program: &Program,
    subject: &Subject,
    tokens: TokenType,
    items: Vec<Item>,
    counterexample: Counterexample,
    limit: Duration,
) -> Option<Counterexample> {
    let deadline = Instant::now() + limit;
    let title = counterexample.difference.title.clone();
    let mut attempts = Attempts { program, subject, tokens, title, deadline, best: counterexample };
    let mut trees = shortest_suffix(&mut attempts, items).await?;
    let mut script: Vec<Fixed> = trees.iter().map(Item::fixed).collect();
    remove_parts(&mut attempts, &mut script, &mut trees).await;
    for (at, item) in trees.iter_mut().enumerate() {
        if let Item::Step(tree) = item {
            simplify(&mut attempts, &mut script, at, tree).await;
        }
    }
    // Simpler operations may make more of the others unnecessary.
    remove_parts(&mut attempts, &mut script, &mut trees).await;
    Some(attempts.best)
}

impl Item {
    fn fixed(&self) -> Fixed {
        match self {
            Item::Step(tree) => Fixed::Step(tree.current()),
            Item::Finish => Fixed::Finish,
            Item::Migrate => Fixed::Migrate,
        }
    }
}

impl Attempts<'_> {
    /// Whether a script reproduces the difference. Always false after the deadline.
    async fn reproduces(&mut self, script: &[Fixed]) -> bool {
        if Instant::now() >= self.deadline {
            return false;
        }
        let played = play(self.program, self.subject, self.tokens, script).await;
        let Err(counterexample) = played else { return false };
        let is_same = counterexample.difference.title == self.title;
        if is_same {
            self.best = *counterexample;
        }
        is_same
    }
}

async fn play(
    program: &Program,
    subject: &Subject,
    tokens: TokenType,
    script: &[Fixed],
) -> Result<(), Box<Counterexample>> {
    let mut pair = Pair::start(program, subject, tokens, WATCH_TIMEOUT).await;
    for fixed in script {
        match fixed {
            Fixed::Step(step) => pair.run(step).await?,
            Fixed::Finish => pair.finish_sequence().await?,
            Fixed::Migrate => {
                // Shrinking may have removed the `Finish` that must precede a migration.
                pair.finish_sequence().await?;
                pair.migrate().await?;
            }
        }
    }
    pair.finish_sequence().await
}

/// Tries the last 1, 4, 16, … sequences, and returns the first suffix that shows a difference.
async fn shortest_suffix(attempts: &mut Attempts<'_>, mut items: Vec<Item>) -> Option<Vec<Item>> {
    let mut sequences = 1;
    loop {
        let ends = items.iter().enumerate().filter(|(_, item)| matches!(item, Item::Finish));
        let starts: Vec<usize> =
            ends.map(|(at, _)| at + 1).filter(|at| *at < items.len()).collect();
        let start = starts.len().checked_sub(sequences).map_or(0, |at| starts[at]);
        let script: Vec<Fixed> = items[start..].iter().map(Item::fixed).collect();
        if attempts.reproduces(&script).await {
            return Some(items.split_off(start));
        }
        if start == 0 {
            return None;
        }
        sequences *= 4;
    }
}

/// Removes chunks, large ones first, as long as the difference remains.
async fn remove_parts(attempts: &mut Attempts<'_>, script: &mut Vec<Fixed>, trees: &mut Vec<Item>) {
    let mut size = script.len() / 2;
    while size > 0 {
        // Goes backwards: the last operations usually matter, and the earlier ones do not.
        let mut end = script.len();
        while end > 0 {
            let start = end.saturating_sub(size);
            let mut fewer = script.clone();
            fewer.drain(start..end);
            if attempts.reproduces(&fewer).await {
                *script = fewer;
                trees.drain(start..end);
            }
            end = start;
        }
        size /= 2;
    }
}

/// Makes one operation simpler, as long as the difference stays.
async fn simplify(attempts: &mut Attempts<'_>, script: &mut [Fixed], at: usize, tree: &mut Tree) {
    let mut changed = tree.simplify();
    while changed && Instant::now() < attempts.deadline {
        let kept = std::mem::replace(&mut script[at], Fixed::Step(tree.current()));
        changed = if attempts.reproduces(script).await {
            tree.simplify()
        } else {
            script[at] = kept;
            tree.complicate()
        };
    }
}
