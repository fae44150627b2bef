using System.Text;
using ShardForge.Replication.Protocol;

namespace ShardForge.Tests.Replication;

/// <summary>Builds shard requests from string keys and values.</summary>
internal static class Requests
{
    private static ulong s_lastId;

    public static byte[] Bytes(string text) => Encoding.UTF8.GetBytes(text);

    public static string? Text(byte[]? bytes) => bytes is null ? null : Encoding.UTF8.GetString(bytes);

    public static OperationId NewId() => new(1, Interlocked.Increment(ref s_lastId));

    public static GetRequest Get(string key, ulong? at = null) =>
        new() { Key = Bytes(key), ReadAt = at is { } timestamp ? new Timestamp(timestamp) : null };

    public static WriteRequest Put(string key, string? value) => Batch([(key, value)]);

    public static WriteRequest Batch((string Key, string? Value)[] writes) => new()
    {
        Id = NewId(),
        KnownTimestamp = default,
        Writes = [.. writes.Select(
            write => new KeyWrite(Bytes(write.Key), write.Value is null ? null : (ReadOnlyMemory<byte>?)Bytes(write.Value)))],
    };

    public static WriteRequest CompareAndSet(string key, string? expected, string? value) =>
        Put(key, value) with { HasCondition = true, ExpectedValue = expected is null ? null : (ReadOnlyMemory<byte>?)Bytes(expected) };

    public static ScanRequest Scan(ulong at, KeyRange range = default, bool reverse = false, int entriesMax = 1000) =>
        new() { Range = range, ReadAt = new(at), Reverse = reverse, EntriesMax = entriesMax, BytesMax = 1 << 20 };

    /// <summary>Addresses a request, as a sender does that knows of no split.</summary>
    public static ShardCall To(this ShardRequest request, int shard) => new(new ShardId(shard), default, request);

    /// <summary>Sends a request to the shard of a replica.</summary>
    public static ValueTask<ShardResponse> ExecuteAsync(
        this IShardReplica replica, ShardRequest request, CancellationToken cancellationToken) =>
        replica.ExecuteAsync(new ShardCall(replica.Shard, default, request), cancellationToken);

    public static string Page(ShardResponse response) =>
        string.Join(' ', response.Entries.Select(entry => $"{Text(entry.Key)}={Text(entry.Value)}"));
}
