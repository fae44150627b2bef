using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.PgWire.Login;

/// <summary>
/// The server side of SCRAM-SHA-256 authentication (RFC 5802, RFC 7677). Both sides prove that they know the secret, and the password is
/// never sent.
/// </summary>
/// <remarks><code>
/// client-first   n,,n=*,r=CLIENT                    the name in it is ignored: the startup request has it
/// server-first   r=CLIENT+SERVER,s=SALT,i=4096
/// client-final   c=BINDING,r=CLIENT+SERVER,p=PROOF
/// server-final   v=SIGNATURE
/// </code>
/// Under TLS, <c>BINDING</c> may contain the certificate's hash (channel binding), which defeats a man in the middle.
/// </remarks>
internal sealed class ScramExchange(PasswordVerifier secret, X509Certificate2? certificate)
{
    public const string Mechanism = "SCRAM-SHA-256";
    public const string BoundMechanism = "SCRAM-SHA-256-PLUS";

    private const string BindingType = "p=tls-server-end-point";
    private const int NonceBytes = 18;

    private string _header = "";
    private string _clientFirst = "";
    private string _serverFirst = "";
    private string _nonce = "";

    public string AnswerFirst(string mechanism, string message)
    {
        bool isBound = mechanism == BoundMechanism && certificate is not null;
        if (!isBound && mechanism != Mechanism)
            throw Malformed("client selected an invalid SASL authentication mechanism");
        string[] parts = message.Split(',', 3);
        if (parts.Length < 3)
            throw Malformed("malformed SCRAM message");
        if (parts[0] == "y" && certificate is not null)
        {
            // The client supports channel binding but was told that the server does not, so the mechanism list was tampered with.
            throw new SqlException(SqlState.InvalidAuthorization, "SCRAM channel binding negotiation error")
            {
                Detail = "The client supports SCRAM channel binding but thinks the server does not.",
            };
        }

        if (isBound ? parts[0] != BindingType : parts[0] is not ("n" or "y"))
            throw Malformed("unsupported SCRAM channel-binding type");
        _header = $"{parts[0]},{parts[1]},";
        _clientFirst = parts[2];
        string nonce = Array.Find(_clientFirst.Split(','), static part => part.StartsWith("r=", StringComparison.Ordinal))
            ?? throw Malformed("malformed SCRAM message");
        _nonce = nonce[2..] + Convert.ToBase64String(RandomNumberGenerator.GetBytes(NonceBytes));
        _serverFirst = string.Create(
            CultureInfo.InvariantCulture, $"r={_nonce},s={Convert.ToBase64String(secret.Salt)},i={secret.Iterations}");
        return _serverFirst;
    }

    /// <returns>The server-final message, or null if the password is wrong.</returns>
    public string? AnswerFinal(string message)
    {
        int proofAt = message.LastIndexOf(",p=", StringComparison.Ordinal);
        string[] parts = message.Split(',');
        byte[] proof = new byte[SHA256.HashSizeInBytes];
        if (proofAt < 0 || parts.Length < 3
            || !Convert.TryFromBase64String(message[(proofAt + 3)..], proof, out int length) || length != proof.Length)
            throw Malformed("malformed SCRAM message");
        if (parts[0] != $"c={Convert.ToBase64String([.. Encoding.UTF8.GetBytes(_header), .. Binding()])}")
            throw new SqlException(SqlState.InvalidAuthorization, "SCRAM channel binding check failed");
        if (parts[1] != $"r={_nonce}")
            throw Malformed("invalid SCRAM response");

        byte[] signed = Encoding.UTF8.GetBytes($"{_clientFirst},{_serverFirst},{message[..proofAt]}");
        byte[] clientKey = HMACSHA256.HashData(secret.StoredKey, signed);
        for (int i = 0; i < clientKey.Length; i++)
            clientKey[i] ^= proof[i];
        return CryptographicOperations.FixedTimeEquals(SHA256.HashData(clientKey), secret.StoredKey)
            ? $"v={Convert.ToBase64String(HMACSHA256.HashData(secret.ServerKey, signed))}"
            : null;
    }

    /// <summary>
    /// Returns the channel binding data (RFC 5929): the certificate hashed with its signature's algorithm, but at least SHA-256.
    /// </summary>
    private byte[] Binding()
    {
        if (!_header.StartsWith("p=", StringComparison.Ordinal))
            return [];
        const string Sha384Rsa = "1.2.840.113549.1.1.12", Sha512Rsa = "1.2.840.113549.1.1.13";
        const string Sha384Ecdsa = "1.2.840.10045.4.3.3", Sha512Ecdsa = "1.2.840.10045.4.3.4";
        return certificate!.SignatureAlgorithm.Value switch
        {
            Sha384Rsa or Sha384Ecdsa => SHA384.HashData(certificate.RawData),
            Sha512Rsa or Sha512Ecdsa => SHA512.HashData(certificate.RawData),
            _ => SHA256.HashData(certificate.RawData),
        };
    }

    private static SqlException Malformed(string message) => new(SqlState.ProtocolViolation, message);
}
