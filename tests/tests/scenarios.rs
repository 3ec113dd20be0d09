//! Fault scenarios: real processes under load, with an injected fault. Each writes a history, which the checker
//! verifies.

// With the attribute, clippy treats the shared code of the tests as test code.
#[cfg(test)]
mod scenarios {
    mod crash;
    mod crowd;
    mod flood;
    mod load;
    mod one_way;
    mod outages;
    mod partition;
    mod pause;
    mod slow_client;
    mod slow_subscriber;
    mod stop;
}
