//! The messages of Kerberos 5, field by field as in RFC 4120, 5 (summarised in its appendix A).

use der::asn1::{Any, GeneralizedTime};
use der::{Decode, Encode, Sequence};
use zeroize::{Zeroize, Zeroizing};

use super::TOKEN_BYTES_MAX;
use super::der_types::{Application, Flags, KerberosString, Octets, Unsigned};
use super::encryption::{BLOCK, EncryptionKey, EncryptionType, KeyUsage};
use super::error::KerberosError;
use super::principal::{Principal, PrincipalError};

/// The version in every message.
pub(super) const VERSION: u8 = 5;

pub(super) type Ticket = Application<1, TicketFields>;
pub(super) type Authenticator = Application<2, AuthenticatorFields>;
pub(super) type EncTicketPart = Application<3, EncTicketPartFields>;
pub(super) type AsRep = Application<11, KdcReply>;
pub(super) type TgsRep = Application<13, KdcReply>;
pub(super) type ApReq = Application<14, ApReqFields>;
pub(super) type ApRep = Application<15, ApRepFields>;
pub(super) type EncAsRepPart = Application<25, EncKdcRepPart>;
pub(super) type EncTgsRepPart = Application<26, EncKdcRepPart>;
pub(super) type EncApRepPart = Application<27, EncApRepPartFields>;
pub(super) type KrbError = Application<30, KrbErrorFields>;

/// Decodes a whole message. `name` is for the error. Recursion is not possible: no type contains itself.
pub(super) fn decode<'a, T: Decode<'a>>(name: &'static str, bytes: &'a [u8]) -> Result<T, KerberosError> {
    if bytes.len() > TOKEN_BYTES_MAX {
        return Err(KerberosError::Long(bytes.len()));
    }
    T::from_der(bytes).map_err(|_| KerberosError::Syntax(name))
}

pub(super) fn encode(message: &impl Encode) -> Vec<u8> {
    message.to_der().expect("names, tickets and tokens are far shorter than the 256 MiB of `der`")
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct PrincipalName {
    #[asn1(context_specific = "0")]
    pub(super) name_type: i32,
    #[asn1(context_specific = "1")]
    pub(super) components: Vec<KerberosString>,
}

impl PrincipalName {
    const PRINCIPAL: i32 = 1;
    const SERVICE: i32 = 2;

    pub(super) fn new(principal: &Principal) -> Self {
        let components: Vec<_> = principal.components().iter().map(|text| KerberosString::from(&**text)).collect();
        let name_type = if components.len() == 1 { Self::PRINCIPAL } else { Self::SERVICE };
        Self { name_type, components }
    }

    pub(super) fn principal(&self, realm: &KerberosString) -> Result<Principal, PrincipalError> {
        let text =
            |text: &KerberosString| str::from_utf8(&text.0).map(str::to_owned).map_err(|_| PrincipalError::Unprintable);
        Principal::new(self.components.iter().map(text).collect::<Result<_, _>>()?, text(realm)?)
    }
}

#[derive(Clone, PartialEq, Eq, Sequence)]
pub(super) struct KeyFields {
    #[asn1(context_specific = "0")]
    pub(super) key_type: i32,
    #[asn1(context_specific = "1")]
    pub(super) value: Octets,
}

impl std::fmt::Debug for KeyFields {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "KeyFields({})", self.key_type)
    }
}

impl Drop for KeyFields {
    fn drop(&mut self) {
        self.value.0.zeroize();
    }
}

impl KeyFields {
    pub(super) fn new(key: &EncryptionKey) -> Self {
        Self { key_type: key.encryption_type().number(), value: Octets(key.bytes().to_vec()) }
    }

    pub(super) fn key(&self) -> Option<EncryptionKey> {
        EncryptionKey::new(EncryptionType::from_number(self.key_type)?, &self.value.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct EncryptedData {
    #[asn1(context_specific = "0")]
    pub(super) encryption_type: i32,
    #[asn1(context_specific = "1", optional = "true")]
    pub(super) key_version: Option<Unsigned>,
    #[asn1(context_specific = "2")]
    pub(super) cipher: Octets,
}

impl EncryptedData {
    pub(super) fn new(key: &EncryptionKey, usage: KeyUsage, confounder: [u8; BLOCK], plain: &impl Encode) -> Self {
        Self {
            encryption_type: key.encryption_type().number(),
            key_version: None,
            cipher: Octets(key.encrypt(usage, confounder, &Zeroizing::new(encode(plain)))),
        }
    }

    /// `None` if it is not encrypted with this key.
    pub(super) fn decrypt(&self, key: &EncryptionKey, usage: KeyUsage) -> Option<Zeroizing<Vec<u8>>> {
        let is_of_type = self.encryption_type == key.encryption_type().number();
        is_of_type.then(|| key.decrypt(usage, &self.cipher.0)).flatten().map(Zeroizing::new)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct TicketFields {
    #[asn1(context_specific = "0")]
    pub(super) version: u8,
    #[asn1(context_specific = "1")]
    pub(super) realm: KerberosString,
    #[asn1(context_specific = "2")]
    pub(super) service: PrincipalName,
    #[asn1(context_specific = "3")]
    pub(super) encrypted: EncryptedData,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct EncTicketPartFields {
    #[asn1(context_specific = "0")]
    pub(super) flags: Flags,
    #[asn1(context_specific = "1")]
    pub(super) key: KeyFields,
    #[asn1(context_specific = "2")]
    pub(super) client_realm: KerberosString,
    #[asn1(context_specific = "3")]
    pub(super) client: PrincipalName,
    #[asn1(context_specific = "4")]
    pub(super) transited: Any,
    #[asn1(context_specific = "5")]
    pub(super) auth_time: GeneralizedTime,
    #[asn1(context_specific = "6", optional = "true")]
    pub(super) start_time: Option<GeneralizedTime>,
    #[asn1(context_specific = "7")]
    pub(super) end_time: GeneralizedTime,
    #[asn1(context_specific = "8", optional = "true")]
    pub(super) renew_till: Option<GeneralizedTime>,
    #[asn1(context_specific = "9", optional = "true")]
    pub(super) addresses: Option<Any>,
    #[asn1(context_specific = "10", optional = "true")]
    pub(super) authorization_data: Option<Any>,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct Checksum {
    #[asn1(context_specific = "0")]
    pub(super) checksum_type: i32,
    #[asn1(context_specific = "1")]
    pub(super) checksum: Octets,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct AuthenticatorFields {
    #[asn1(context_specific = "0")]
    pub(super) version: u8,
    #[asn1(context_specific = "1")]
    pub(super) client_realm: KerberosString,
    #[asn1(context_specific = "2")]
    pub(super) client: PrincipalName,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) checksum: Option<Checksum>,
    #[asn1(context_specific = "4")]
    pub(super) microseconds: u32,
    #[asn1(context_specific = "5")]
    pub(super) time: GeneralizedTime,
    #[asn1(context_specific = "6", optional = "true")]
    pub(super) subkey: Option<KeyFields>,
    #[asn1(context_specific = "7", optional = "true")]
    pub(super) sequence: Option<Unsigned>,
    #[asn1(context_specific = "8", optional = "true")]
    pub(super) authorization_data: Option<Any>,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct ApReqFields {
    #[asn1(context_specific = "0")]
    pub(super) version: u8,
    #[asn1(context_specific = "1")]
    pub(super) message_type: u8,
    #[asn1(context_specific = "2")]
    pub(super) options: Flags,
    #[asn1(context_specific = "3")]
    pub(super) ticket: Ticket,
    #[asn1(context_specific = "4")]
    pub(super) authenticator: EncryptedData,
}

impl ApReqFields {
    pub(super) const MESSAGE_TYPE: u8 = 14;
    pub(super) const MUTUAL_REQUIRED: u32 = 1 << 29;
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct ApRepFields {
    #[asn1(context_specific = "0")]
    pub(super) version: u8,
    #[asn1(context_specific = "1")]
    pub(super) message_type: u8,
    #[asn1(context_specific = "2")]
    pub(super) encrypted: EncryptedData,
}

impl ApRepFields {
    pub(super) const MESSAGE_TYPE: u8 = 15;
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct EncApRepPartFields {
    #[asn1(context_specific = "0")]
    pub(super) time: GeneralizedTime,
    #[asn1(context_specific = "1")]
    pub(super) microseconds: u32,
    #[asn1(context_specific = "2", optional = "true")]
    pub(super) subkey: Option<KeyFields>,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) sequence: Option<Unsigned>,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct KrbErrorFields {
    #[asn1(context_specific = "0")]
    pub(super) version: u8,
    #[asn1(context_specific = "1")]
    pub(super) message_type: u8,
    #[asn1(context_specific = "2", optional = "true")]
    pub(super) client_time: Option<GeneralizedTime>,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) client_microseconds: Option<u32>,
    #[asn1(context_specific = "4")]
    pub(super) time: GeneralizedTime,
    #[asn1(context_specific = "5")]
    pub(super) microseconds: u32,
    #[asn1(context_specific = "6")]
    pub(super) code: i32,
    #[asn1(context_specific = "7", optional = "true")]
    pub(super) client_realm: Option<KerberosString>,
    #[asn1(context_specific = "8", optional = "true")]
    pub(super) client: Option<PrincipalName>,
    #[asn1(context_specific = "9")]
    pub(super) realm: KerberosString,
    #[asn1(context_specific = "10")]
    pub(super) service: PrincipalName,
    #[asn1(context_specific = "11", optional = "true")]
    pub(super) text: Option<KerberosString>,
    #[asn1(context_specific = "12", optional = "true")]
    pub(super) data: Option<Octets>,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct PaData {
    #[asn1(context_specific = "1")]
    pub(super) data_type: i32,
    #[asn1(context_specific = "2")]
    pub(super) value: Octets,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct KdcRequest {
    #[asn1(context_specific = "1")]
    pub(super) version: u8,
    #[asn1(context_specific = "2")]
    pub(super) message_type: u8,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) pre_authentication: Option<Vec<PaData>>,
    #[asn1(context_specific = "4")]
    pub(super) body: KdcRequestBody,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct KdcRequestBody {
    #[asn1(context_specific = "0")]
    pub(super) options: Flags,
    #[asn1(context_specific = "1", optional = "true")]
    pub(super) client: Option<PrincipalName>,
    #[asn1(context_specific = "2")]
    pub(super) realm: KerberosString,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) service: Option<PrincipalName>,
    #[asn1(context_specific = "5")]
    pub(super) till: GeneralizedTime,
    #[asn1(context_specific = "6", optional = "true")]
    pub(super) renew_till: Option<GeneralizedTime>,
    #[asn1(context_specific = "7")]
    pub(super) nonce: Unsigned,
    #[asn1(context_specific = "8")]
    pub(super) encryption_types: Vec<i32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct KdcReply {
    #[asn1(context_specific = "0")]
    pub(super) version: u8,
    #[asn1(context_specific = "1")]
    pub(super) message_type: u8,
    #[asn1(context_specific = "2", optional = "true")]
    pub(super) pre_authentication: Option<Vec<PaData>>,
    #[asn1(context_specific = "3")]
    pub(super) client_realm: KerberosString,
    #[asn1(context_specific = "4")]
    pub(super) client: PrincipalName,
    #[asn1(context_specific = "5")]
    pub(super) ticket: Ticket,
    #[asn1(context_specific = "6")]
    pub(super) encrypted: EncryptedData,
}

#[derive(Clone, Debug, PartialEq, Eq, Sequence)]
pub(super) struct EncKdcRepPart {
    #[asn1(context_specific = "0")]
    pub(super) key: KeyFields,
    #[asn1(context_specific = "1")]
    pub(super) last_request: Any,
    #[asn1(context_specific = "2")]
    pub(super) nonce: Unsigned,
    #[asn1(context_specific = "3", optional = "true")]
    pub(super) key_expiration: Option<GeneralizedTime>,
    #[asn1(context_specific = "4")]
    pub(super) flags: Flags,
    #[asn1(context_specific = "5")]
    pub(super) auth_time: GeneralizedTime,
    #[asn1(context_specific = "6", optional = "true")]
    pub(super) start_time: Option<GeneralizedTime>,
    #[asn1(context_specific = "7")]
    pub(super) end_time: GeneralizedTime,
    #[asn1(context_specific = "8", optional = "true")]
    pub(super) renew_till: Option<GeneralizedTime>,
    #[asn1(context_specific = "9")]
    pub(super) service_realm: KerberosString,
    #[asn1(context_specific = "10")]
    pub(super) service: PrincipalName,
    #[asn1(context_specific = "11", optional = "true")]
    pub(super) addresses: Option<Any>,
    #[asn1(context_specific = "12", optional = "true")]
    pub(super) encrypted_pre_authentication: Option<Any>,
}
