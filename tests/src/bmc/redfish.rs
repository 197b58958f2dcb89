//! A management controller with Redfish: `sushy-emulator` of sushy-tools, which `ci/test guests-power` installs. It has
//! only TLS 1.2, and takes up to 11 s for each command.

use anyhow::Result;

use super::{PASSWORD, Simulator, USER};
use crate::lab::Lab;

/// Its address.
pub const ADDRESS: &str = "10.30.0.252";
/// The programs of the Python environment.
const PROGRAMS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/guests/python/bin");

/// The running BMC.
pub struct Redfish(Simulator);

impl Redfish {
    /// Starts a BMC with several servers that are on, and have these UUIDs.
    pub fn start(lab: &Lab, uuids: &[String]) -> Result<Self> {
        let settings = format!(
            "import bcrypt, os\n\
             SUSHY_EMULATOR_STATE_DIR = os.getcwd()\n\
             SUSHY_EMULATOR_AUTH_FILE = os.path.abspath('users')\n\
             SUSHY_EMULATOR_FAKE_SYSTEMS = [dict(uuid=it, name=it[-2:], power_state='On', nics=[]) for it in {uuids:?}]\n\
             with open('users', 'w') as users: users.write('{USER}:' + bcrypt.hashpw(b'{PASSWORD}', bcrypt.gensalt(4)).decode())\n"
        );
        let command = format!(
            "exec 2>log; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bmc -keyout key -out certificate; \
             openssl x509 -in certificate -noout -fingerprint -sha256 | cut -d= -f2 >fingerprint; \
             exec {PROGRAMS}/sushy-emulator --fake --config settings --interface {ADDRESS} --port 443 \
             --ssl-certificate certificate --ssl-key key"
        );
        Simulator::start(lab, ADDRESS, &[("settings", &settings)], &command).map(Self)
    }

    /// The fingerprint of its certificate, as OpenSSL shows it.
    pub fn fingerprint(&self) -> Result<String> {
        Ok(self.0.read("fingerprint")?.trim().to_owned())
    }

    /// Its log, with a line for each request and each command.
    pub fn log(&self) -> Result<String> {
        self.0.read("log")
    }
}
