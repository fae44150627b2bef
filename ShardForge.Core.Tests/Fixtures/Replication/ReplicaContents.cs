using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Fills a replica or a bare engine, and lists what it stores.</summary>
internal static class ReplicaContents
{
    public static ValueTask<IStorageEngine> OpenMemoryAsync() =>
        StorageEngines.InMemory().OpenAsync(new StorageEngineContext { VersionSuffixBytes = MvccKey.SuffixBytes });

    public static byte[] TableKey(string text, ushort slot = 0) => NamespaceKey.Create(KeyNamespace.Tables, Bytes(text), new Slot(slot));

    public static byte[] VersionKey(byte[] key, ulong at)
    {
        byte[] engineKey = new byte[MvccKey.BytesMax(key.Length)];
        return engineKey[..MvccKey.WriteVersion(engineKey, key, new(at))];
    }

    public static byte[] VersionValue(string? value, ulong expiry = 0)
    {
        byte[] header = new byte[VersionHeader.BytesMax];
        return [.. header[..new VersionHeader { IsDeleted = value is null, Expiry = new(expiry) }.Write(header)], .. Bytes(value ?? "")];
    }

    public static WriteRequest PutExpiring(string key) =>
        Put(key, "") with { Writes = [new KeyWrite(Bytes(key), Bytes("expires")) { LifeMilliseconds = 1 }] };

    /// <summary>Sends a request to the leader with the shard's current epoch, and checks the status of the response.</summary>
    public static async Task<ShardResponse> SendAsync(ScriptedShard shard, ShardRequest request, ShardStatus expected = ShardStatus.Ok)
    {
        if (request is WriteRequest write) request = write with { KnownTimestamp = shard.Oracle.Last };
        ShardReplica leader = shard.Leader;
        ShardResponse response = await leader.ExecuteAsync(new ShardCall(leader.Shard, leader.AppliedShape.Epoch, request), default);
        Assert.That(response.Status, Is.EqualTo(expected), response.Message);
        return response;
    }

    /// <summary>Moves the oracle on, and lets the leader learn of it.</summary>
    public static async Task<Timestamp> PassTimeAsync(ScriptedShard shard)
    {
        shard.Oracle.AdvanceTo(VersionHeader.ExpiryAfter(shard.Oracle.Last, 10));
        Timestamp now = shard.Oracle.Take();
        await shard.Leader.Options.Timestamps.NextAsync(default);
        return now;
    }

    /// <summary>Lists the versions of all namespaces, newest first for each key. A tombstone has the value "-".</summary>
    public static string ListVersions(IStorageEngine engine)
    {
        List<string> versions = [];
        using SpaceCursor cursor = new(engine, KeySpace.Version);
        while (cursor.MoveNext())
        {
            byte[] key = new byte[cursor.Key.Length];
            Assert.That(MvccKey.TryReadVersion(cursor.Key, key, out int length, out _));
            string? value = VersionHeader.Read(cursor.Value, out int head).IsDeleted ? "-" : Text(cursor.Value[head..].ToArray());
            versions.Add($"{NameOf(key[..length])}={value}");
        }

        return string.Join(' ', versions);
    }

    public static string NameOf(byte[] key) => Text(NamespaceKey.IsReserved(key) ? NamespaceKey.BytesOf(key).ToArray() : key)!;

    public static List<string> ListEntries(IStorageEngine engine, KeyRange range = default)
    {
        List<string> entries = [];
        using IStorageIterator iterator = engine.Scan(range);
        while (iterator.MoveNext()) entries.Add($"{Convert.ToHexString(iterator.Key)}={Convert.ToHexString(iterator.Value)}");
        return entries;
    }
}
