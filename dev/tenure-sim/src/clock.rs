//! The clocks of the simulated machines. Only the simulator knows the true time, called H: the nanoseconds since the start of a run. Each
//! machine's clock has its own start and rate, so comparing the clocks of two machines causes visible errors.

use tenure_state::ids::Nanos;

pub const MS: u64 = 1_000_000;
pub const SEC: u64 = 1_000 * MS;

/// The maximum deviation of a clock from the true rate, as in the guarantees.
pub const RHO_PPM: u64 = 500;

/// The maximum deviation for lock holders. Together with that of the servers, it is the one percent that they tolerate.
pub const HOLDER_PPM: i64 = 9_500;

#[derive(Clone, Copy, Debug)]
pub struct Clock {
    epoch: u64,
    /// How much too fast the clock runs, in parts per million.
    fast_ppm: i64,
}

impl Clock {
    pub fn new(epoch: u64, fast_ppm: i64) -> Clock {
        assert!(fast_ppm.unsigned_abs() <= RHO_PPM, "a clock outside of what is promised");
        Clock { epoch, fast_ppm }
    }

    /// The clock of a lock holder.
    pub fn of_holder(epoch: u64, fast_ppm: i64) -> Clock {
        assert!(fast_ppm.abs() <= HOLDER_PPM, "a clock that no holder tolerates");
        Clock { epoch, fast_ppm }
    }

    /// What the clock shows at H.
    pub fn at(self, h: u64) -> Nanos {
        let shown = i128::from(h) + i128::from(h) * i128::from(self.fast_ppm) / 1_000_000;
        Nanos(self.epoch + shown as u64)
    }

    /// The first H at which the clock shows `local`.
    pub fn when(self, local: Nanos) -> u64 {
        let passed = i128::from(local.0.saturating_sub(self.epoch));
        let mut h = (passed * 1_000_000 / i128::from(1_000_000 + self.fast_ppm)) as u64;
        while self.at(h) < local {
            h += 1;
        }
        h
    }

    /// How long the machine must wait until its clock has advanced by `span`.
    pub fn span(self, span: u64) -> u64 {
        (i128::from(span) * 1_000_000 / i128::from(1_000_000 + self.fast_ppm)) as u64
    }
}

/// The shortest true time in which a valid clock advances by `span`.
pub fn shortest(span: u64) -> u64 {
    span.saturating_sub(span / 1_000_000 * RHO_PPM + RHO_PPM)
}

/// The longest true time in which a valid clock advances by `span`.
pub fn longest(span: u64) -> u64 {
    span + span / 1_000_000 * (RHO_PPM + 1) + RHO_PPM
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn when_is_the_first_moment_that_shows_it() {
        for ppm in [-HOLDER_PPM, -500, 0, 17, 500, HOLDER_PPM] {
            let clock = Clock::of_holder(77_000, ppm);
            for h in [0, 1, 999, 12_345_678, 3_600 * SEC] {
                let shown = clock.at(h);
                assert!(clock.when(shown) <= h && clock.at(clock.when(shown)) == shown);
            }
        }
    }

    #[test]
    fn any_allowed_clock_stays_within_the_bounds() {
        for ppm in [-500, 500] {
            let passed = Clock::new(0, ppm).span(10 * SEC);
            assert!(shortest(10 * SEC) <= passed && passed <= longest(10 * SEC), "{passed}");
        }
    }
}
