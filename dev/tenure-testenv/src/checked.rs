//! The conditions that tests wait for, on real and on simulated time.

use std::fmt::Display;

/// The result of checking a condition. `true`, `Some` and `Ok` end the wait. A timeout prints the last `Err`.
pub trait Checked {
    type Value;

    fn into_result(self) -> Result<Self::Value, String>;
}

impl Checked for bool {
    type Value = ();

    fn into_result(self) -> Result<(), String> {
        self.then_some(()).into_result()
    }
}

impl<T> Checked for Option<T> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.ok_or_else(String::new)
    }
}

impl<T, E: Display> Checked for Result<T, E> {
    type Value = T;

    fn into_result(self) -> Result<T, String> {
        self.map_err(|error| error.to_string())
    }
}
