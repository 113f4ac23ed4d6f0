package api

import (
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// EncryptionKeys are ks on the wire.
func EncryptionKeys(ks []spec.EncryptionKey) (out []*shoalv1.EncryptionKey) {
	for _, k := range ks {
		out = append(out, &shoalv1.EncryptionKey{Generation: k.Generation, Public: k.Public, Port: int32(k.Port)})
	}
	return out
}

// ToEncryptionKeys is the inverse of EncryptionKeys. It doesn't validate them.
func ToEncryptionKeys(ks []*shoalv1.EncryptionKey) (out []spec.EncryptionKey) {
	for _, k := range ks {
		out = append(out, spec.EncryptionKey{Generation: k.GetGeneration(), Public: k.GetPublic(), Port: int(k.GetPort())})
	}
	return out
}

// Encryption is e on the wire.
func Encryption(e spec.Encryption) *shoalv1.Encryption {
	return &shoalv1.Encryption{Keep: e.Keep, Use: e.Use, Newest: e.Newest, SinceMs: e.Since,
		Planned: e.Planned, Off: e.Off, FromInit: e.FromInit, Opened: e.Opened,
		Converts: e.Converts, PlainRelay: e.PlainRelay, All: e.All, AllVersion: e.AllVersion}
}

// ToEncryption is the inverse of Encryption.
func ToEncryption(e *shoalv1.Encryption) spec.Encryption {
	return spec.Encryption{Keep: e.GetKeep(), Use: e.GetUse(), Newest: e.GetNewest(), Since: e.GetSinceMs(),
		Planned: e.GetPlanned(), Off: e.GetOff(), FromInit: e.GetFromInit(), Opened: e.GetOpened(),
		Converts: e.GetConverts(), PlainRelay: e.GetPlainRelay(), All: e.GetAll(), AllVersion: e.GetAllVersion()}
}
