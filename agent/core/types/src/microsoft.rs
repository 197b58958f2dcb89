//! Microsoft's certificates for Secure Boot in PEM, from its repository `microsoft/secureboot_objects` (`PreSignedObjects`,
//! under the licence beside them). Those of 2011 have expired, but firmware ignores the date, and much is signed with them alone.

const KEK_2011: &str = include_str!("microsoft/kek-2011.pem");
const UEFI_2011: &str = include_str!("microsoft/uefi-2011.pem");
const WINDOWS_2011: &str = include_str!("microsoft/windows-2011.pem");
/// The key exchange key of 2023.
pub const KEK_2023: &str = include_str!("microsoft/kek-2023.pem");
/// The certificate of 2023 for boot loaders of others, such as shim.
pub const UEFI_2023: &str = include_str!("microsoft/uefi-2023.pem");
/// The certificate of 2023 for the firmware of cards.
pub const OPTION_ROM_2023: &str = include_str!("microsoft/option-rom-2023.pem");
/// The certificate of 2023 for the boot loader of Windows.
pub const WINDOWS_2023: &str = include_str!("microsoft/windows-2023.pem");

/// The certificates for the variable KEK, which sign changes of db and dbx.
pub const KEK: [&str; 2] = [KEK_2011, KEK_2023];
/// The certificates for the variable db, which sign boot loaders and the firmware of network cards and storage controllers.
pub const DB: [&str; 5] = [UEFI_2011, UEFI_2023, OPTION_ROM_2023, WINDOWS_2011, WINDOWS_2023];
