using System.Security.Cryptography;

namespace ShardForge.Network;

/// <summary>Challenge-response authentication between nodes: proves knowledge of the shared cluster secret without sending it.</summary>
/// <remarks>
/// <code>
/// dialler                                    acceptor
/// challenge: 32 random bytes d        ─→
///                                     ←─     challenge: 32 random bytes a
/// proof: HMAC-SHA-256(key, 1 | d | a) ─→
///                                     ←─     proof: HMAC-SHA-256(key, 2 | d | a), or refused
/// hello                               ─→     and so on: see HandshakeFormat
/// </code>
/// The dialler proves first, so an unauthenticated client gets no material for offline guessing and learns no cluster ids. Both challenges
/// are fresh, so a recorded proof cannot be replayed. Later frames are not authenticated; that needs TLS.
/// </remarks>
internal sealed class ClusterSecret(string secret, bool isOptional)
{
    public const int TokenBytes = SHA256.HashSizeInBytes;

    // PBKDF2 iterations, which slow offline guessing against a recorded exchange. The key is derived once, when the node opens.
    private const int IterationCount = 20_000;

    private readonly byte[] _key = Rfc2898DeriveBytes.Pbkdf2(
        secret, "ShardForge cluster secret"u8, IterationCount, HashAlgorithmName.SHA256, TokenBytes);

    /// <summary>Whether peers with no secret, or a different one, are accepted too.</summary>
    public bool IsOptional => isOptional;

    /// <summary>
    /// Creates a challenge from the cryptographic generator, not the node's seeded one, because it must be unpredictable.
    /// </summary>
    public static byte[] CreateChallenge() => RandomNumberGenerator.GetBytes(TokenBytes);

    /// <param name="direction">The connection's direction as seen by the proving side.</param>
    /// <param name="challenges">The dialler's challenge followed by the acceptor's.</param>
    public byte[] Prove(LinkDirection direction, byte[] challenges) =>
        HMACSHA256.HashData(_key, (byte[])[direction == LinkDirection.Outgoing ? (byte)1 : (byte)2, .. challenges]);

    public bool IsProof(byte[] proof, LinkDirection direction, byte[] challenges) =>
        CryptographicOperations.FixedTimeEquals(proof, Prove(direction, challenges));
}
