//! Why a recovery must not go on.

use crate::Options;

/// A recovery that must write nothing. A caller may add the command that goes on from there.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    /// The options are wrong or incomplete.
    #[error("{0}")]
    Options(String),
    /// The recovery could mislead clients or open access. The text says what to do.
    #[error("{0}")]
    Unsafe(String),
    /// Only a restore with a new token can go on.
    #[error("{0}. Nothing was changed")]
    NeedsNewRestore(String),
    /// The given bump is too small.
    #[error("{0}. Nothing was changed")]
    RevisionUsed(String),
    /// The backup has the revisions that the given bump leads to. Either this restore was used before, or members that
    /// it has restored have served and are stopped.
    #[error(
        "{0}. Nothing was changed\nIf other members of this restore have served and still have their \
         data, start them, and repeat this command"
    )]
    RestoreUsed(String),
    /// A forced member is alone already, so only a restore of its data can bump them.
    #[error("{0}. Nothing was changed")]
    NeedsRestore(String),
    /// Each host would read its own clock. All must use these options instead.
    #[error("all members need the same --bump-revision, so nothing was changed")]
    NeedsCommonBump(Box<Options>),
    /// A token says that another host has decided, but not which bump. These options are what release 0.2.0 made of that.
    #[error("all members need the same --bump-revision, so nothing was changed")]
    TokenWithoutBump(Box<Options>),
}
