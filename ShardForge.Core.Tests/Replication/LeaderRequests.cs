using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Builds and sends the requests of transactions, on the rows of tables.</summary>
internal static class LeaderRequests
{
    public static byte[] Row(byte number, byte table = 100) =>
        NamespaceKey.Create(KeyNamespace.Tables, [0x81, table, 0x81, 1, number], default);

    public static KeyRange RowsOf(byte table = 100) => NamespaceKey.Prefix(KeyNamespace.Tables, [0x81, table, 0x81, 1]);

    public static WriteRequest Write(string? value, params byte[][] keys)
    {
        WriteRequest put = Put("", value);
        return put with { Writes = [.. keys.Select(key => put.Writes[0] with { Key = key })] };
    }

    public static WriteRequest Prewrite(string value, params byte[][] keys) =>
        Write(value, keys) with { Step = WriteStep.Prewrite, Prewrite = new() { Primary = keys[0], SecondaryKeys = keys[1..] } };

    /// <summary>Builds a later step of a prewritten transaction, for one of its keys.</summary>
    public static WriteRequest StepOf(WriteRequest prewrite, WriteStep step, int key, Timestamp commit = default) =>
        prewrite with { Step = step, Prewrite = null, Writes = [prewrite.Writes[key]], CommitAt = commit };

    public static PessimisticLockRequest LockOf(OperationId id, byte[] key) =>
        new() { Transaction = id, Age = default, Key = key, Start = default, MayMove = true };

    public static TransactionRequest Question(TransactionRequestKind kind, OperationId id, params byte[][] keys) =>
        new() { Question = kind, Transaction = id, Keys = [.. keys.Select(static key => (ReadOnlyMemory<byte>)key)] };

    public static RowLockRequest RowLocksOf(OperationId id, RowLockStep step, params byte[][] keys) => new()
    {
        Step = step,
        Transaction = id,
        Snapshot = Timestamp.Max,
        Items = [.. keys.Select(static key => new RowLockItem(key, new(RowLockMode.Update), RowLockKeep.IfPresent))],
    };

    public static Task<ShardResponse> SendAsync(ScriptedShard shard, ShardRequest request, CancellationToken cancellationToken = default) =>
        shard.Leader.ExecuteAsync(request, cancellationToken).AsTask().WaitAsync(TimeSpan.FromMinutes(2), CancellationToken.None);

    public static async Task<ShardResponse> ExpectAsync(ScriptedShard shard, ShardRequest request, ShardStatus status = ShardStatus.Ok)
    {
        ShardResponse response = await SendAsync(shard, request);
        Assert.That(response.Status, Is.EqualTo(status), $"{request}: {response.Message}");
        return response;
    }

    public static async Task<string?> ReadAsync(ScriptedShard shard, byte[] key, Timestamp? at = null) =>
        Text((await ExpectAsync(shard, new GetRequest { Key = key, ReadAt = at })).Value);

    /// <summary>Sends a write, and returns when it is in the log. Nothing is committed until <see cref="ResumeCommits"/>.</summary>
    public static async Task<Task<ShardResponse>> HoldInLogAsync(ScriptedShard shard, WriteRequest write)
    {
        shard.Group.HoldsCommits = true;
        int before = shard.Group.UncommittedCount;
        Task<ShardResponse> writing = SendAsync(shard, write);
        await TestData.UntilAsync(() => shard.Group.UncommittedCount > before, "the write's entry");
        return writing;
    }

    public static void ResumeCommits(ScriptedShard shard)
    {
        shard.Group.HoldsCommits = false;
        shard.Group.Commit();
    }

    public static void ElectSecond(ScriptedShard shard) => shard.Group.Elect(shard[2].Replica);

    public static async Task AssertWaitsAsync(params Task[] tasks)
    {
        await Task.Delay(10);
        Assert.That(tasks.Select(static task => task.IsCompleted), Is.All.False);
    }

    public static async Task<ScriptedShard> OpenServingAsync(Func<ShardReplicaOptions, ShardReplicaOptions>? configure = null)
    {
        ScriptedShard shard = await ScriptedShard.OpenAsync(configure: configure);
        await ExpectAsync(shard, new PingRequest());
        return shard;
    }
}
