using System.Buffers;
using ShardForge.Replication.Protocol;

namespace ShardForge.Replication.Feed;

/// <summary>
/// Encodes a size-limited page of a shard's changes in commit order. The changes of one timestamp are never divided between pages.
/// </summary>
/// <remarks><code>page | (timestamp 8 | key | value?) | ... |          little-endian; parts as in ShardCodec; travels in
/// ShardResponse.Value</code>
/// A value with an expiry has the tag 2 instead of 1 and is followed by its expiry (8 bytes). Such values occur only once the cluster has
/// the feature level for them. Another value has the tag 3 if it <see cref="ChangeEvent.Replaces"/> one, which only a request can ask for.
/// </remarks>
internal sealed class ChangePage(int bytesMax, bool mayOmit = false)
{
    /// <summary>The size in bytes above which the changes of one timestamp may be cut short, unless pages are larger.</summary>
    private const int CommitBytesMax = 4 * 1024 * 1024;

    private const byte ValueWithExpiry = 2, ReplacingValue = 3;

    private readonly ArrayBufferWriter<byte> _bytes = new();

    /// <summary>
    /// The key of a change that stands for the omitted rest of a commit (R92). It sorts after all keys of tables, and so ends its commit.
    /// </summary>
    public static byte[] OmittedKey { get; } = [0xFF];

    /// <summary>The commit timestamp of the last change, or zero if the page is empty.</summary>
    public Timestamp Last { get; private set; }

    public int Bytes => _bytes.WrittenCount;

    public ReadOnlySpan<byte> Written => _bytes.WrittenSpan;

    /// <summary>Whether a commit of this size may be cut short.</summary>
    public static bool IsLarge(long commitBytes) => commitBytes > CommitBytesMax;

    /// <summary>
    /// Adds a change. Returns false if the page is full; it then holds everything up to <see cref="Last"/>. Further changes of the last
    /// timestamp always fit, unless they may be omitted.
    /// </summary>
    public bool TryAdd(ChangeEvent change)
    {
        Invariant.Check(change.Timestamp >= Last);
        if (change.Timestamp != Last && _bytes.WrittenCount > 0
            && _bytes.WrittenCount + change.Key.Length + (change.Value?.Length ?? 0) > bytesMax)
            return false;
        if (mayOmit && change.Timestamp == Last && _bytes.WrittenCount > Math.Max(2L * bytesMax, CommitBytesMax))
        {
            Write(new ChangeEvent(Last, OmittedKey, null));
            return false;
        }

        Write(change);
        return true;
    }

    private void Write(ChangeEvent change)
    {
        ShardWriter writer = new(_bytes);
        writer.UInt64(change.Timestamp.Value);
        writer.Bytes(change.Key);
        if (change is { Replaces: true, Expiry.IsZero: true, Value: { } replacing })
        {
            writer.Byte(ReplacingValue);
            writer.Bytes(replacing);
        }
        else if (change.Expiry.IsZero || change.Value is null)
        {
            writer.OptionalBytes(change.Value);
        }
        else
        {
            writer.Byte(ValueWithExpiry);
            writer.Bytes(change.Value);
            writer.UInt64(change.Expiry.Value);
        }

        Last = change.Timestamp;
    }

    public byte[] ToArray() => _bytes.WrittenSpan.ToArray();

    /// <exception cref="InvalidDataException">The bytes are not a valid page of changes.</exception>
    public static List<ChangeEvent> Read(ReadOnlySpan<byte> page)
    {
        List<ChangeEvent> changes = [];
        ShardReader reader = new(page);
        while (!reader.IsAtEnd)
        {
            Timestamp commit = reader.Timestamp();
            byte[] key = reader.Bytes();
            ChangeEvent change = reader.TryByte(ValueWithExpiry)
                ? new ChangeEvent(commit, key, reader.Bytes()) { Expiry = reader.Timestamp() }
                : reader.TryByte(ReplacingValue) ? new ChangeEvent(commit, key, reader.Bytes()) { Replaces = true }
                : new ChangeEvent(commit, key, reader.OptionalBytes());
            if (changes.Count > 0 && change.CompareTo(changes[^1]) <= 0)
                throw new InvalidDataException("A page of changes is not in order.");
            changes.Add(change);
        }

        return changes;
    }
}
