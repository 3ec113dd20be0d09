//! A wrong clock and a slow disk for one program: see `faulty_host.c`.

use std::fs;
use std::path::PathBuf;

use bellwether_tests::Lab;
use bellwether_tests::program::Finished;
use tokio::process::Command;

pub(super) struct FaultyHost {
    /// The value for `LD_PRELOAD`.
    pub(super) library: PathBuf,
    fault_file: PathBuf,
}

impl FaultyHost {
    pub(super) async fn new(lab: &Lab, seconds_behind: u32) -> Self {
        let (library, fault_file) = (lab.folder().join("faulty_host.so"), lab.write("fault", ""));
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).arg(&library);
        compiler.arg(format!("-DFAULT_FILE=\"{}\"", fault_file.display()));
        compiler.arg(format!("-DSECONDS_BEHIND={seconds_behind}"));
        compiler.arg(lab.write("faulty_host.c", include_str!("faulty_host.c")));
        Finished::of(&mut compiler).await.expect(0, &[]);
        Self { library, fault_file }
    }

    pub(super) fn repair(self) {
        fs::remove_file(self.fault_file).unwrap();
    }
}
