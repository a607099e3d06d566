//! The former names of renamed items. Programs that use them still compile.

// A type alias is no constructor and no pattern. This import adds both, and the alias shadows its type.
mod constructors {
    #[cfg_attr(not(api_check), doc(hidden))]
    pub use crate::LimitReached as Full;
}
pub use constructors::*;

#[doc(hidden)]
#[deprecated(note = "use `IncomingStream`")]
pub type Caller = crate::IncomingStream;
#[doc(hidden)]
#[deprecated(note = "use `AuthFailure`")]
pub type Distrust = crate::AuthFailure;
#[doc(hidden)]
#[deprecated(note = "use `LimitReached`")]
pub type Full = crate::LimitReached;
#[doc(hidden)]
#[deprecated(note = "use `PeerIdentity`")]
pub type Proof = crate::PeerIdentity;
#[doc(hidden)]
#[deprecated(note = "use `CredentialExpiry`")]
pub type Renewals = crate::CredentialExpiry;
#[doc(hidden)]
#[deprecated(note = "use `ConnectionPermit`")]
pub type Seat = crate::ConnectionPermit;
#[doc(hidden)]
#[deprecated(note = "use `ConnectionLimit`")]
pub type Seats = crate::ConnectionLimit;

#[cfg(test)]
#[expect(deprecated, reason = "the former names are tested")]
mod tests {
    use std::any::TypeId;

    #[track_caller]
    fn assert_same<Former: 'static, Current: 'static>() {
        assert_eq!(TypeId::of::<Former>(), TypeId::of::<Current>());
    }

    #[test]
    fn former_names_name_the_same_types() {
        assert_same::<crate::Caller, crate::IncomingStream>();
        assert_same::<crate::Distrust, crate::AuthFailure>();
        assert_same::<crate::Full, crate::LimitReached>();
        assert_same::<crate::Proof, crate::PeerIdentity>();
        assert_same::<crate::Renewals, crate::CredentialExpiry>();
        assert_same::<crate::Seat, crate::ConnectionPermit>();
        assert_same::<crate::Seats, crate::ConnectionLimit>();
        assert_eq!(crate::Full("why"), crate::LimitReached("why"));
    }
}
