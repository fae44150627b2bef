using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Catalog.Security;

/// <summary>A SCRAM verifier (RFC 5802, RFC 7677): the stored form of a password, enough to check it but not to log in with.</summary>
/// <remarks>
/// The text format is PostgreSQL's, so that roles can move between the two with their passwords: <c>SCRAM-SHA-256$4096:salt$stored
/// key:server key</c>.
/// </remarks>
internal sealed record PasswordVerifier(int Iterations, byte[] Salt, byte[] StoredKey, byte[] ServerKey)
{
    private const string Mechanism = "SCRAM-SHA-256";
    private const int IterationCount = 4_096;
    private const int SaltBytes = 16;

    public static PasswordVerifier Create(string password)
    {
        // Clients normalize the password with SASLprep (RFC 4013), so the server must do the same.
        byte[] prepared = Encoding.UTF8.GetBytes(SaslPrep.Prepare(password));
        byte[] salt = RandomNumberGenerator.GetBytes(SaltBytes);
        byte[] salted = Rfc2898DeriveBytes.Pbkdf2(prepared, salt, IterationCount, HashAlgorithmName.SHA256, SHA256.HashSizeInBytes);
        byte[] clientKey = HMACSHA256.HashData(salted, "Client Key"u8);
        return new PasswordVerifier(IterationCount, salt, SHA256.HashData(clientKey), HMACSHA256.HashData(salted, "Server Key"u8));
    }

    /// <returns>The verifier, or null if the text is not one, for example because it is a plain password.</returns>
    public static PasswordVerifier? TryParse(string text)
    {
        string[] parts = text.Split('$', ':');
        if (parts.Length != 5 || parts[0] != Mechanism
            || !int.TryParse(parts[1], NumberStyles.None, CultureInfo.InvariantCulture, out int count))
            return null;
        byte[]? salt = Base64Text.TryDecode(parts[2]);
        byte[]? storedKey = Base64Text.TryDecode(parts[3]);
        byte[]? serverKey = Base64Text.TryDecode(parts[4]);
        return count > 0 && salt is { Length: > 0 } && storedKey?.Length == SHA256.HashSizeInBytes
            && serverKey?.Length == SHA256.HashSizeInBytes
            ? new PasswordVerifier(count, salt, storedKey, serverKey) : null;
    }

    public override string ToString() => string.Create(CultureInfo.InvariantCulture,
        $"{Mechanism}${Iterations}:{Convert.ToBase64String(Salt)}${Convert.ToBase64String(StoredKey)}:{Convert.ToBase64String(ServerKey)}");
}
