using System.Security.Cryptography;

namespace ShardForge.Network;

/// <summary>Proves to a peer that this node knows the secret of the cluster, without sending it.</summary>
/// <remarks><code>
/// dialler                                    acceptor
/// challenge: 32 random bytes d        ─→
///                                     ←─     challenge: 32 random bytes a
/// proof: HMAC-SHA-256(key, 1 | d | a) ─→
///                                     ←─     proof: HMAC-SHA-256(key, 2 | d | a), or refused
/// hello                               ─→     and so on: see HandshakeFormat
/// </code>
/// The dialler proves first, so a stranger who connects gets nothing to try guesses on, and learns no id of the cluster. Both challenges
/// are new, so a proof that was overheard is of no use. Later frames are not signed: that takes TLS.</remarks>
internal sealed class ClusterSecret(string secret, bool isOptional)
{
    public const int TokenBytes = SHA256.HashSizeInBytes;

    // Slows down guesses against an exchange that was overheard. It is computed once, when the node opens.
    private const int IterationCount = 20_000;

    private readonly byte[] _key = Rfc2898DeriveBytes.Pbkdf2(
        secret, "ShardForge cluster secret"u8, IterationCount, HashAlgorithmName.SHA256, TokenBytes);

    /// <summary>Peers that have no secret, or another one, are talked to as well.</summary>
    public bool IsOptional => isOptional;

    /// <summary>Not from the node's seeded source, since it must be unpredictable.</summary>
    public static byte[] CreateChallenge() => RandomNumberGenerator.GetBytes(TokenBytes);

    /// <param name="direction">How the side that proves sees the connection.</param>
    /// <param name="challenges">That of the dialler, then that of the acceptor.</param>
    public byte[] Prove(LinkDirection direction, byte[] challenges) =>
        HMACSHA256.HashData(_key, (byte[])[direction == LinkDirection.Outgoing ? (byte)1 : (byte)2, .. challenges]);

    public bool IsProof(byte[] proof, LinkDirection direction, byte[] challenges) =>
        CryptographicOperations.FixedTimeEquals(proof, Prove(direction, challenges));
}
