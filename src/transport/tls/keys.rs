//! Reads private keys from PEM files: PKCS#1, SEC1 and PKCS#8, each plain or encrypted.

use base64::prelude::{Engine, BASE64_STANDARD};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockDecryptMut, KeyIvInit};
use md5::{Digest, Md5};
use rustls::pki_types::PrivateKeyDer;
use rustls::sign::SigningKey;
use std::path::Path;
use std::sync::Arc;
use zeroize::Zeroizing;

#[derive(Debug, thiserror::Error)]
pub(super) enum KeyError {
    #[error(transparent)]
    Unreadable(#[from] std::io::Error),
    #[error("no valid PEM private key found")]
    Malformed,
    #[error("the key is encrypted, but no password is given")]
    NoPassword,
    #[error("the password does not decrypt the key")]
    WrongPassword,
    #[error("the key's encryption is not supported; convert it with `openssl pkcs8 -topk8 -v2 aes-256-cbc`")]
    UnsupportedEncryption,
    #[error("the key type is not supported; use RSA (2048 to 4096 bits), ECDSA (P-256 or P-384) or Ed25519")]
    UnsupportedKey,
}

type Secret = Zeroizing<Vec<u8>>;

/// Reads the first private key in a file, which may also hold certificates and comments.
pub(super) fn read(path: &Path, password: Option<&str>) -> Result<Arc<dyn SigningKey>, KeyError> {
    let bytes = super::read_file(path)?;
    let text = String::from_utf8_lossy(&bytes);
    // rustls's PEM reader skips encrypted keys and rejects RFC 1421 headers.
    let mut lines = text.lines().map(str::trim);
    let kind = lines.find_map(|line| line.strip_prefix("-----BEGIN ")?.strip_suffix("PRIVATE KEY-----"));
    let kind = kind.ok_or(KeyError::Malformed)?.trim();
    let (headers, body): (Vec<_>, Vec<_>) =
        lines.take_while(|line| !line.starts_with("-----END")).partition(|line| line.contains(':'));
    let der = BASE64_STANDARD.decode(Zeroizing::new(body.concat())).map_err(|_| KeyError::Malformed)?;
    let der = Zeroizing::new(der);

    let password = password.ok_or(KeyError::NoPassword);
    let der = match headers.iter().find_map(|header| header.strip_prefix("DEK-Info:")) {
        Some(parameters) => decrypt_traditional(der, parameters.trim(), password?)?,
        None if kind == "ENCRYPTED" => decrypt_pkcs8(&der, password?)?,
        None => der,
    };
    if !is_der(&der) {
        return Err(KeyError::Malformed);
    }
    let key = match kind {
        "RSA" => PrivateKeyDer::Pkcs1(der.as_slice().into()),
        "EC" => PrivateKeyDer::Sec1(der.as_slice().into()),
        _ => PrivateKeyDer::Pkcs8(der.as_slice().into()),
    };
    rustls::crypto::ring::sign::any_supported_type(&key).map_err(|_| KeyError::UnsupportedKey)
}

fn is_der(bytes: &[u8]) -> bool {
    pkcs8::der::AnyRef::try_from(bytes).is_ok()
}

fn decrypt_pkcs8(der: &[u8], password: &str) -> Result<Secret, KeyError> {
    let info = pkcs8::EncryptedPrivateKeyInfo::try_from(der).ok();
    let info =
        info.filter(|info| info.encryption_algorithm.pbes2().is_some()).ok_or(KeyError::UnsupportedEncryption)?;
    Ok(info.decrypt(password).map_err(|_| KeyError::WrongPassword)?.to_bytes())
}

/// Decrypts OpenSSL's traditional format, whose header is `DEK-Info: CIPHER,IV`.
fn decrypt_traditional(data: Secret, parameters: &str, password: &str) -> Result<Secret, KeyError> {
    let (cipher, iv) = parameters.split_once(',').ok_or(KeyError::Malformed)?;
    let iv = u128::from_str_radix(iv, 16).map_err(|_| KeyError::Malformed)?.to_be_bytes();
    match cipher {
        "AES-128-CBC" => decrypt_cbc::<cbc::Decryptor<aes::Aes128>>(data, &iv, password),
        "AES-192-CBC" => decrypt_cbc::<cbc::Decryptor<aes::Aes192>>(data, &iv, password),
        "AES-256-CBC" => decrypt_cbc::<cbc::Decryptor<aes::Aes256>>(data, &iv, password),
        "DES-EDE3-CBC" => decrypt_cbc::<cbc::Decryptor<des::TdesEde3>>(data, &iv[8..], password),
        _ => Err(KeyError::UnsupportedEncryption),
    }
}

fn decrypt_cbc<D: KeyIvInit + BlockDecryptMut>(
    mut data: Secret,
    iv: &[u8],
    password: &str,
) -> Result<Secret, KeyError> {
    // The format fixes the key: see "PEM ENCRYPTION FORMAT" in `man PEM_read_PrivateKey`.
    let digest = |prefix: &[u8]| Md5::new_with_prefix(prefix).chain_update(password).chain_update(&iv[..8]).finalize();
    let first = digest(&[]);
    let key = Zeroizing::new([&first[..], &digest(&first)[..]].concat());
    let decryptor = D::new_from_slices(&key[..D::key_size()], iv).map_err(|_| KeyError::Malformed)?;
    let plain = decryptor.decrypt_padded_mut::<Pkcs7>(&mut data).ok().filter(|plain| is_der(plain));
    Ok(Zeroizing::new(plain.ok_or(KeyError::WrongPassword)?.to_vec()))
}
