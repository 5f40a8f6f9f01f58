//! Earlier names of public items.

use crate::{Identity, Refusal, Store};

impl Identity {
    /// The earlier name of [`Identity::anonymous`].
    #[deprecated(note = "renamed to `anonymous`")]
    pub fn nobody() -> Identity {
        Identity::anonymous()
    }

    /// The earlier name of [`Identity::is_anonymous`].
    #[deprecated(note = "renamed to `is_anonymous`")]
    pub fn is_nobody(&self) -> bool {
        self.is_anonymous()
    }
}

impl Store {
    /// The earlier name of [`Store::check_authenticated`].
    ///
    /// # Errors
    /// See [`Store::check_authenticated`].
    #[deprecated(note = "renamed to `check_authenticated`")]
    pub fn check_somebody(&self, caller: &Identity) -> Result<(), Refusal> {
        self.check_authenticated(caller)
    }
}
