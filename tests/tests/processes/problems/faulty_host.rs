//! A wrong clock, a fast clock and a slow disk for one program: see `faulty_host.c`.

use std::fs::{self, File};
use std::io::Write;
use std::path::PathBuf;

use bellwether_tests::Lab;
use bellwether_tests::program::Finished;
use tokio::process::Command;

pub(super) struct FaultyHost {
    /// The value for `LD_PRELOAD`.
    pub(super) library: PathBuf,
    fault_file: PathBuf,
    skipped: File,
}

impl FaultyHost {
    pub(super) async fn new(lab: &Lab, seconds_behind: u32) -> Self {
        let (library, fault_file) = (lab.folder().join("faulty_host.so"), lab.write("fault", ""));
        let skipped = lab.folder().join("skipped");
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).arg(&library);
        compiler.arg(format!("-DFAULT_FILE=\"{}\"", fault_file.display()));
        compiler.arg(format!("-DSKIPPED_FILE=\"{}\"", skipped.display()));
        compiler.arg(format!("-DSECONDS_BEHIND={seconds_behind}"));
        compiler.arg(lab.write("faulty_host.c", include_str!("faulty_host.c")));
        Finished::of(&mut compiler).await.expect(0, &[]);
        let skipped = File::create(skipped).unwrap();
        Self {
            library,
            fault_file,
            skipped,
        }
    }

    /// Lets a second pass at once for the program's timers.
    pub(super) fn skip_second(&mut self) {
        self.skipped.write_all(b".").unwrap();
    }

    pub(super) fn repair(self) {
        fs::remove_file(self.fault_file).unwrap();
    }
}
