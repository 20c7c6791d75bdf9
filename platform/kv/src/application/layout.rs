//! The encodings of applications and their changes. A layout never changes: a new variant gets a new tag.

use quorate_protocol::codec::{Decode, Encode, Malformed, Reader, Writer};
use quorate_protocol::layout;

use super::*;

layout!(enum Privilege "grant: unknown privilege" { 1 => Read, 2 => Write, 3 => Admin });
layout!(struct Grant { resource, pattern, privilege });
layout!(struct Credential { login, secret });
layout!(struct Quota { bytes, partitions, buckets, connections, rate });
layout!(enum Phase "application: unknown phase" {
    1 => Creating, 2 => Ready, 3 => Changing, 4 => Deleting(deletion), 5 => Trashed(deletion), 6 => Restoring,
});
layout!(struct Application { id, name, credentials, grants, revoked, quota, is_full, phase, generation });
layout!(enum ApplicationChange "application: unknown change" {
    1 => Create(application),
    2 => Edit { id, edit },
    3 => Remove { id },
    4 => Batch { id, generation, quota, edits },
});
layout!(enum Edit "application: unknown edit" {
    1 => Quota(quota),
    2 => Full(is_full),
    3 => Grant(grant),
    4 => Revoke { resource, pattern },
    5 => BeginRotation(credential),
    6 => FinishRotation,
    7 => Settle { generation, expires_ms },
    8 => Delete(deletion),
    9 => Restore,
    10 => Expire { deleted_ms },
    11 => RestoreWithPorts(ports),
});

impl Encode for Applications {
    fn encode(&self, out: &mut Writer) {
        out.items(self.all().map(|application| &**application));
    }
}

impl Decode for Applications {
    fn decode(input: &mut Reader) -> Result<Self, Malformed> {
        let mut applications = Applications::default();
        for application in input.list::<Application>()? {
            if applications.get(application.id).is_some() {
                return Err(Malformed("applications: an id is there twice"));
            }
            applications.insert(application);
        }
        Ok(applications)
    }
}
