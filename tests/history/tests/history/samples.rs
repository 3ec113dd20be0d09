//! Good histories. The bad ones are made from them by one change each.

/// All of them, by name.
pub(crate) const ALL: [(&str, &str); 11] = [
    ("PLAIN", PLAIN),
    ("GAPS", GAPS),
    ("CRASH", CRASH),
    ("STOP", STOP),
    ("SPLIT", SPLIT),
    ("CUT", CUT),
    ("RESUME", RESUME),
    ("REPLAY", REPLAY),
    ("DISK", DISK),
    ("QUEUE", QUEUE),
    ("WORK", WORK),
];

/// Two nodes; b subscribes to messages of a; nothing fails. Message 2 does not match.
pub(crate) const PLAIN: &str = "
    a/1 start
    b/1 start
    a/1 up b/1
    b/1 up a/1
    b/1 subscribed 1 x,y:*
    a/1 publish 1 x
    b/1 got 1 a/1 1 x
    a/1 publish 2 z
    a/1 publish 3 y:new
    b/1 got 1 a/1 3 y:new
    a/1 publish 4 x
    b/1 got 1 a/1 4 x
    a/1 size queue 9 10
    a/1 idle tasks 50 51 0
    a/1 idle descriptors 10 13 4
    wait 1000
    driver quiet
    a/1 publish 5 x
    b/1 got 1 a/1 5 x
    wait 3000
    a/1 stop
    a/1 exit 0
";

/// A slow subscriber and an overrun link: two gaps, one with an exact count and one with an upper bound.
pub(crate) const GAPS: &str = "
    a/1 start
    b/1 start
    b/1 subscribed 1 x
    driver fault flood a b
    a/1 publish 1 x
    b/1 got 1 a/1 1 x
    a/1 publish 2 x
    a/1 publish 3 z
    a/1 publish 4 x
    a/1 publish 5 x
    a/1 publish 6 x
    a/1 publish 7 z
    a/1 publish 8 x
    driver heal flood a b
    b/1 gap 1 a/1 2-4 2 exact slow_subscriber
    b/1 got 1 a/1 5 x
    b/1 gap 1 a/1 6-7 2 bound link_overrun
    b/1 got 1 a/1 8 x
    wait 1000
    driver quiet
";

/// a is killed and restarts. Its last message was acknowledged but never sent; the one before was delivered but never
/// acknowledged.
pub(crate) const CRASH: &str = "
    a/1 start
    b/1 start
    a/1 up b/1
    b/1 up a/1
    b/1 subscribed 1 x
    a/1 publish 1 x
    b/1 got 1 a/1 1 x
    a/1 call 2 x
    b/1 got 1 a/1 2 x
    a/1 publish 3 x
    a/1 kill
    a/1 exit signal
    wait 2000
    b/1 down a/1
    a/2 start
    a/2 up b/1
    b/1 up a/2
    b/1 end 1 a/1 2 unknown
    a/2 publish 1 x
    b/1 got 1 a/2 1 x
    wait 1000
    driver quiet
    a/2 publish 2 x
    b/1 got 1 a/2 2 x
    wait 3000
    driver quiet
";

/// a stops cleanly while b is subscribed.
pub(crate) const STOP: &str = "
    a/1 start
    b/1 start
    a/1 up b/1
    b/1 up a/1
    b/1 subscribed 1 x
    a/1 publish 1 x
    b/1 got 1 a/1 1 x
    a/1 publish 2 x
    b/1 got 1 a/1 2 x
    b/1 end 1 a/1 2
    b/1 left a/1
    a/1 stop
    a/1 exit 0
    wait 1000
    driver quiet
";

/// a and b are disconnected until b reports the end of a's feed; then they continue where they stopped.
pub(crate) const SPLIT: &str = "
    a/1 start
    b/1 start
    a/1 up b/1
    b/1 up a/1
    b/1 subscribed 1 x
    a/1 publish 1 x
    b/1 got 1 a/1 1 x
    driver fault cut a b
    a/1 publish 2 x
    wait 2000
    b/1 down a/1
    a/1 down b/1
    a/1 would_confirm x b
    a/1 would_confirm z
    wait 300000
    b/1 end 1 a/1 1 unknown
    a/1 publish 3 x
    a/1 publish 4 x
    driver heal cut a b
    wait 3000
    b/1 up a/1
    a/1 up b/1
    b/1 gap 1 a/1 2-2 1 exact link_overrun
    b/1 got 1 a/1 3 x
    b/1 got 1 a/1 4 x
    wait 9000
    driver quiet
    a/1 publish 5 x
    b/1 got 1 a/1 5 x
    wait 3000
    driver quiet
";

/// While a is cut off, b gets a subscription and the only member of a queue group, and a restarts twice.
pub(crate) const CUT: &str = "
    a/1 start
    b/1 start
    driver fault cut a b
    a/1 publish 1 x
    b/1 subscribed 1 x a
    b/1 subscribed 2 $queue:w:y a
    a/1 publish 2 x
    a/1 kill
    a/2 start
    a/2 publish 1 x
    a/2 kill
    a/3 start
    a/3 publish 1 x
    a/3 publish 2 y
    a/3 publish 3 y
    driver heal cut a b
    b/1 end 1 a/1 1 unknown
    b/1 end 1 a/2 0 unknown
    b/1 got 1 a/3 1 x
    b/1 gap 2 a/3 2-3 2 bound unreachable
    wait 1000
    driver quiet
";

/// A client of b is cut off and resumes; a confirms the subscription later; c starts later.
pub(crate) const RESUME: &str = "
    a/1 start
    b/1 start
    b/1 subscribed 1 x a
    a/1 publish 1 x
    b/1 confirmed 1 a
    a/1 publish 2 x
    a/1 publish 3 x
    b/1 got 1 a/1 1 x
    b/1 got 1 a/1 2 x
    b/1 got 1 a/1 3 x
    a/1 publish 4 x
    b/1 stream_ended 1
    b/1 subscribe 2 x
    b/1 resumed 2 1
    b/1 ok 2
    c/1 start
    c/1 publish 1 x
    b/1 got 2 a/1 4 x
    b/1 live 2 1
    a/1 publish 5 x
    b/1 got 2 a/1 5 x
    b/1 got 2 c/1 1 x
    wait 1000
    driver quiet
";

/// A subscription from the earliest message. a does not answer in time, so the rest of its messages follows later.
pub(crate) const REPLAY: &str = "
    a/1 start
    b/1 start
    a/1 publish 1 x
    a/1 publish 2 x
    a/1 publish 3 x
    b/1 publish 1 x
    b/1 publish 2 x
    b/1 subscribed 1 x
    b/1 got 1 a/1 1 x
    b/1 got 1 b/1 1 x
    b/1 got 1 b/1 2 x
    b/1 live 1 3 a
    a/1 publish 4 x
    b/1 got 1 a/1 2 x
    b/1 got 1 a/1 3 x
    b/1 got 1 a/1 4 x
    wait 1000
    driver quiet
";

/// a keeps its messages on disk, and is killed before the last one is there. Then b reads everything.
pub(crate) const DISK: &str = "
    a/1 start
    b/1 start
    a/1 stored 0
    a/1 publish 1 x
    a/1 publish 2 z
    a/1 publish 3 x
    a/1 stored 3
    a/1 publish 4 x
    driver fault crash a
    a/1 kill
    a/1 exit signal
    wait 1000
    a/2 start
    driver heal crash a
    a/2 stored 0
    a/2 publish 1 x
    a/2 stored 1
    b/1 replay 1 x
    b/1 got 1 a/1 1 x
    b/1 got 1 a/1 3 x
    b/1 end 1 a/1 3
    b/1 got 1 a/2 1 x
    b/1 live 1 3
    b/1 unsubscribe 1
    wait 1000
    driver quiet
";

/// Two members of a queue group, on b and c, and one ordinary subscription, on c.
pub(crate) const QUEUE: &str = "
    a/1 start
    b/1 start
    c/1 start
    b/1 subscribed 1 $queue:w:x
    c/1 subscribed 2 $queue:w:x
    c/1 subscribed 3 x
    a/1 publish 1 x
    c/1 got 3 a/1 1 x
    b/1 got 1 a/1 1 x
    a/1 publish 2 x
    c/1 got 2 a/1 2 x
    c/1 got 3 a/1 2 x
    wait 1000
    driver quiet
    a/1 publish 3 x
    c/1 got 3 a/1 3 x
    b/1 got 1 a/1 3 x
    wait 3000
    driver quiet
";

/// Jobs of a on b and c: one fails and is worked on again, one fails for good. The node d takes its messages with it.
pub(crate) const WORK: &str = "
    a/1 start
    b/1 start
    c/1 start
    d/1 start
    a/1 publish 1 x:k
    driver group g x:* 10000
    a/1 publish 2 x:k
    a/1 publish 3 x:k
    a/1 publish 4 x:l
    a/1 publish 5 z
    d/1 publish 1 x:k
    b/1 job g a/1 2 1 k
    c/1 job g a/1 4 1 l
    b/1 failed g a/1 2 1
    c/1 job g a/1 2 2 k
    c/1 done g a/1 2 2
    b/1 job g a/1 3 1 k
    b/1 done g a/1 3 1
    c/1 failed g a/1 4 1
    a/1 dead g 1 4
    d/1 kill
    d/1 exit signal
    wait 1000
    driver quiet
";
