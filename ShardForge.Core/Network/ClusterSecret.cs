using System.Security.Cryptography;

namespace ShardForge.Network;

/// <summary>Challenge-response authentication between nodes: proves knowledge of the shared cluster secret without sending it.</summary>
/// <remarks>
/// <code>
/// dialler                                        acceptor
/// challenge: 32 random bytes d            ─→
///                                         ←─     challenge: 32 random bytes a
/// proof: HMAC-SHA-256(key, 1 | d | a | b) ─→
///                                         ←─     proof: HMAC-SHA-256(key, 2 | d | a | b), or refused
/// hello                                   ─→     and so on: see HandshakeFormat
///
/// b: the channel binding of SecretTls; nothing with certificates, or on a plain link
/// </code>
/// The dialler proves first, so an unauthenticated client gets no material for offline guessing and learns no cluster ids. Both challenges
/// are fresh, so a recorded proof cannot be replayed. TLS protects the later frames.
/// <para>During a rotation a node has several secrets. As an acceptor, it answers with the one that the dialler has proved. As a dialler,
/// it tries them in their order, each on a new connection. So its peer may have only one, and need not know about lists.</para>
/// </remarks>
internal sealed class ClusterSecret(IEnumerable<string> secrets, bool isOptional)
{
    public const int TokenBytes = SHA256.HashSizeInBytes;

    // PBKDF2 iterations, which slow offline guessing against a recorded exchange. The keys are derived once, for the first handshake.
    private const int IterationCount = 20_000;

    private readonly string[] _secrets = [.. secrets.Distinct(StringComparer.Ordinal)];

    /// <summary>Whether peers with no secret are accepted too, except under <see cref="SecretTls"/>.</summary>
    public bool IsOptional => isOptional;

    private byte[][] Keys => field ??= Array.ConvertAll(_secrets, static secret =>
        Rfc2898DeriveBytes.Pbkdf2(secret, "ShardForge cluster secret"u8, IterationCount, HashAlgorithmName.SHA256, TokenBytes));

    public int Count => _secrets.Length;

    /// <summary>
    /// Creates a challenge from the cryptographic generator, not the node's seeded one, because it must be unpredictable.
    /// </summary>
    public static byte[] CreateChallenge() => RandomNumberGenerator.GetBytes(TokenBytes);

    /// <param name="secret">The index of a secret.</param>
    /// <param name="direction">The connection's direction as seen by the proving side.</param>
    /// <param name="challenges">The dialler's challenge followed by the acceptor's.</param>
    /// <param name="binding">The connection's channel binding, if it has one.</param>
    public byte[] Prove(int secret, LinkDirection direction, byte[] challenges, byte[]? binding) => HMACSHA256.HashData(
        Keys[secret], (byte[])[direction == LinkDirection.Outgoing ? (byte)1 : (byte)2, .. challenges, .. binding ?? []]);

    /// <returns>The index of the secret with which the proof was made, or null if this node does not have it.</returns>
    public int? FindProved(byte[] proof, LinkDirection direction, byte[] challenges, byte[]? binding)
    {
        for (int secret = 0; secret < Count; secret++)
        {
            if (CryptographicOperations.FixedTimeEquals(proof, Prove(secret, direction, challenges, binding)))
                return secret;
        }

        return null;
    }
}
