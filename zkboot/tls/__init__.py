"""The certificates and CAs for TLS between members and with clients, and the clients' SASL passwords."""
