//! The identity file, a text file that is always replaced as a whole.

use std::fs;
use std::path::Path;

use tenure_replica::disk::checksum::crc32c;
use tenure_replica::disk::wal::Origin;

use super::{DirError, io_error};

/// The version of the directory layout. Newer versions are refused with an error that names the version.
pub(super) const FORMAT: u32 = 1;
const TITLE: &str = "tenure data directory";

/// The content of the identity file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirIdentity {
    pub origin: Origin,
    /// How often the member was started, with this start. It distinguishes messages of this process from those of earlier ones.
    pub boot: u64,
    /// The newest segment of the log, or 0 if there is no log yet. A log that ends before it has lost data. A log can end after it,
    /// because a segment is renamed into place before it is recorded here.
    pub(crate) segment: u64,
}

impl DirIdentity {
    pub(super) fn encode(&self) -> String {
        let DirIdentity { origin, boot, segment } = self;
        let cluster = origin.cluster;
        let member = origin.member;
        let text = format!(
            "{TITLE}\nformat {FORMAT}\ncluster {cluster:016x}\nmember {member:016x}\nboot {boot}\nsegment {segment}\n"
        );
        let crc = crc32c(&[text.as_bytes()]);
        format!("{text}crc {crc:08x}\n")
    }
}

pub(super) fn read(path: &Path) -> Result<DirIdentity, DirError> {
    let text = fs::read(path).map_err(io_error(path, "cannot read"))?;
    parse(path, text)
}

pub(super) fn parse(path: &Path, text: Vec<u8>) -> Result<DirIdentity, DirError> {
    let damaged = |what| DirError::DamagedIdentity { path: path.to_owned(), what };
    let text = String::from_utf8(text).map_err(|_| damaged("it is not valid UTF-8"))?;
    // In all formats, the last line is the checksum of the other lines, and the second line is the format.
    let Some((body, crc)) = text.rsplit_once("crc ") else { return Err(damaged("its checksum is missing")) };
    if crc != format!("{:08x}\n", crc32c(&[body.as_bytes()])) {
        return Err(damaged("its checksum does not match"));
    }
    let mut lines = body.lines();
    if lines.next() != Some(TITLE) {
        return Err(damaged("its first line is wrong"));
    }
    let mut field = |name: &str, radix| {
        let value = lines.next().and_then(|line| line.strip_prefix(name)).map(str::trim);
        value.and_then(|value| u64::from_str_radix(value, radix).ok())
    };
    let format = field("format", 10).ok_or_else(|| damaged("its format is missing"))?;
    if format > u64::from(FORMAT) {
        let found = u32::try_from(format).unwrap_or(u32::MAX);
        return Err(DirError::NewerFormat { path: path.to_owned(), found });
    }
    let fields = (field("cluster", 16), field("member", 16), field("boot", 10), field("segment", 10));
    let (Some(cluster), Some(member), Some(boot), Some(segment)) = fields else {
        return Err(damaged("a line is missing"));
    };
    let identity = DirIdentity { origin: Origin { cluster, member }, boot, segment };
    // Refuses any other spelling, as Tenure did not write it.
    if identity.encode() != text {
        return Err(damaged("it has unexpected content"));
    }
    Ok(identity)
}

/// For the fuzz targets: parses the content of an identity file and encodes it again.
pub(crate) fn reencode(text: &[u8]) -> Result<String, DirError> {
    parse(Path::new("identity"), text.to_vec()).map(|identity| identity.encode())
}
