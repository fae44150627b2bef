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
/// <para>During a rotation a node has several secrets. As an acceptor, it answers with the one that the dialler has proved. As a dialler,
/// it tries them in their order, each on a new connection. So its peer may have only one, and need not know about lists.</para>
/// </remarks>
internal sealed class ClusterSecret(IEnumerable<string> secrets, bool isOptional)
{
    public const int TokenBytes = SHA256.HashSizeInBytes;

    // PBKDF2 iterations, which slow offline guessing against a recorded exchange. The keys are derived once, when the node opens.
    private const int IterationCount = 20_000;

    private readonly byte[][] _keys = [.. secrets.Distinct(StringComparer.Ordinal).Select(static secret =>
        Rfc2898DeriveBytes.Pbkdf2(secret, "ShardForge cluster secret"u8, IterationCount, HashAlgorithmName.SHA256, TokenBytes))];

    public int Count => _keys.Length;

    /// <summary>Whether peers with no secret, or a different one, are accepted too.</summary>
    public bool IsOptional => isOptional;

    /// <summary>
    /// Creates a challenge from the cryptographic generator, not the node's seeded one, because it must be unpredictable.
    /// </summary>
    public static byte[] CreateChallenge() => RandomNumberGenerator.GetBytes(TokenBytes);

    /// <param name="secret">The index of a secret.</param>
    /// <param name="direction">The connection's direction as seen by the proving side.</param>
    /// <param name="challenges">The dialler's challenge followed by the acceptor's.</param>
    public byte[] Prove(int secret, LinkDirection direction, byte[] challenges) =>
        HMACSHA256.HashData(_keys[secret], (byte[])[direction == LinkDirection.Outgoing ? (byte)1 : (byte)2, .. challenges]);

    /// <returns>The index of the secret with which the proof was made, or null if this node does not have it.</returns>
    public int? FindProved(byte[] proof, LinkDirection direction, byte[] challenges)
    {
        for (int secret = 0; secret < Count; secret++)
        {
            if (CryptographicOperations.FixedTimeEquals(proof, Prove(secret, direction, challenges)))
                return secret;
        }

        return null;
    }
}
