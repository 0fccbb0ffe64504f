package sqlopen

import "crypto/tls"

// reloadClientCertificate makes each handshake call load, because a process can outlive its certificate. If load fails,
// for example halfway through a renewal, the handshake uses the certificate that config already has.
func reloadClientCertificate(config *tls.Config, load func() (tls.Certificate, error)) {
	if len(config.Certificates) == 0 {
		return
	}

	config.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		certificate, err := load()
		if err != nil {
			certificate = config.Certificates[0]
		}

		if request.SupportsCertificate(&certificate) != nil { // send none, as crypto/tls does: a password may be enough
			return new(tls.Certificate), nil
		}

		return &certificate, nil
	}
}
