//! The rules that keep one history when members lose data or operators replace it. They use no clock, disk or
//! network, so the model checker runs the same code. `SAFETY.md` has the argument.

pub(crate) mod history;
pub(crate) mod member_status;
pub(crate) mod survey;
#[cfg(test)]
mod model;
#[cfg(test)]
mod model_tests;
