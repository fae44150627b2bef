using System.Buffers.Binary;
using System.IO.Hashing;
using ShardForge.Mvcc;

namespace ShardForge.Replication.Copies;

/// <summary>Hashes the part of a replica's state that must be equal on all replicas at one log index (R66).</summary>
/// <remarks>
/// Each replica collects old versions and the leftovers of splits in its own time, so whatever it may have dropped is left out. With a
/// history limit of 60, the hash of k@70, k@50 and k@30 covers the first two, and only the first if k@50 is a tombstone or has expired by
/// 60. Locks and operation records are covered, and replica-local records are not. Nodes compare the result, so it must never change.
/// </remarks>
internal sealed class ReplicaHash(Timestamp historyLimit, ShardShape shape)
{
    private readonly XxHash128 _hash = new((long)historyLimit.Value);

    // The last key, without its timestamp, for which a version at or below the limit was seen.
    private byte[] _settled = [];

    public byte[] Result => _hash.GetCurrentHash();

    /// <summary>Adds an entry of the engine. Entries must come in key order.</summary>
    public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        KeySpace space = MvccKey.SpaceOf(key);
        if (space is not (KeySpace.Version or KeySpace.Lock or KeySpace.Operation) || shape.HidesEngineKey(key))
            return;
        if (space == KeySpace.Version && MvccKey.ReadSuffix(key[^MvccKey.SuffixBytes..]) <= historyLimit)
        {
            if (key[..^MvccKey.SuffixBytes].SequenceEqual(_settled))
                return;
            _settled = key[..^MvccKey.SuffixBytes].ToArray();
            if (!VersionHeader.Read(value, out _).IsPresentAt(historyLimit))
                return;
        }

        Span<byte> lengths = stackalloc byte[2 * sizeof(int)];
        BinaryPrimitives.WriteInt32LittleEndian(lengths, key.Length);
        BinaryPrimitives.WriteInt32LittleEndian(lengths[sizeof(int)..], value.Length);
        _hash.Append(lengths);
        _hash.Append(key);
        _hash.Append(value);
    }
}
