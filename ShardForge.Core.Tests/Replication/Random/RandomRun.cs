#if RULE_SWITCHES
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Storage;

namespace ShardForge.Tests.Replication.Random;

/// <summary>
/// A deterministic simulation of random clients on scripted shards. The seed decides every step, so it reproduces the run.
/// </summary>
/// <remarks>
/// Every event that takes time in a cluster waits until the run picks it: a message, a response of the oracle, a commit, a delivery to a
/// replica, or a deposed leader learning its fate. Between two picks, all work runs to its next wait on one thread.
/// </remarks>
internal sealed class RandomRun
{
    public const int ShardCount = 2, KeyCount = 3, ForgetfulFrom = 300;
    private const int StepsMax = 20_000;

    private readonly System.Random _random;
    private readonly List<TaskCompletionSource> _messages = [];
    private readonly List<(int Shard, int Replica)> _undeposed = [];
    private readonly List<(CancellationTokenSource Token, Operation Operation)> _open = [];
    private readonly Dictionary<ShardKey, List<FinalVersion>> _collected = [];
    private readonly bool _hasFaults;

    // Several continuations of one task do not all run inline. A wait with a cancellable token gets a task of its own.
    private readonly CancellationTokenSource _never = new();
    private readonly int _thread = Environment.CurrentManagedThreadId;
    private long _now;
    private bool _isDraining;

    private RandomRun(int seed)
    {
        _random = new System.Random(seed);
        _hasFaults = seed % 5 != 0;
        IsForgetful = seed / ForgetfulFrom % 2 == 1;
    }

    /// <summary>Whether retries are frequent and late, and history is collected often, so that a retry misses its first attempt.</summary>
    public bool IsForgetful { get; }

    public ScriptedOracle Oracle { get; } = new();

    public ScriptedShard[] Shards { get; } = new ScriptedShard[ShardCount];

    public List<Operation> Operations { get; } = [];

    public List<string> Trace { get; } = [];

    /// <returns>A description of the violation with its operations, or null if the history is correct.</returns>
    public static string? Execute(int seed, ReplicationRules? rules = null) => InlineContinuations.Run(() => ExecuteAsync(seed, rules));

    private static async Task<string?> ExecuteAsync(int seed, ReplicationRules? rules)
    {
        RandomRun run = new(seed);
        for (int shard = 0; shard < ShardCount; shard++)
        {
            run.Shards[shard] = await ScriptedShard.OpenAsync(shard + 1, run.Oracle, configure: options => options with
            {
                Rules = rules ?? ReplicationRules.All,
                EntriesInFlightMax = 1 + (seed % 3),
                ClosedLag = TimeSpan.Zero,
            });
        }

        try
        {
            string? wrong = run.Simulate();
            return wrong is null ? null : $"{wrong}\n  {string.Join("\n  ", run.Operations)}\n  --\n  {string.Join("\n  ", run.Trace)}";
        }
        finally
        {
            foreach (ScriptedShard shard in run.Shards)
                await shard.DisposeAsync();
        }
    }

    public int Next(int end) => _random.Next(end);

    public bool Chance(int percent) => _random.Next(100) < percent;

    public long Tick() => ++_now;

    public void Log(string line) => Trace.Add($"{_now,4} {line}");

    /// <summary>Simulates a message in flight. The task completes when the run picks it.</summary>
    public Task MessageAsync()
    {
        // A continuation on another thread would make the run nondeterministic.
        if (Environment.CurrentManagedThreadId != _thread)
            throw new InvalidOperationException($"A continuation ran on another thread.{Environment.StackTrace}");
        TaskCompletionSource arrives = new();
        _messages.Add(arrives);
        return arrives.Task;
    }

    public Operation Begin(string what)
    {
        Operation operation = new(Operations.Count + 1, what) { Begin = Tick() };
        Operations.Add(operation);
        return operation;
    }

    /// <summary>A token that the run may cancel at any step, as a deadline would.</summary>
    public CancellationToken Deadline(Operation operation)
    {
        CancellationTokenSource source = new();
        _open.Add((source, operation));
        return source.Token;
    }

    private string? Simulate()
    {
        Oracle.Holds = true;
        foreach (ScriptedShard shard in Shards)
            shard.Group.HoldsCommits = true;
        List<Task> clients = [.. Enumerable.Range(0, 4).Select(number => new RandomClient(this, number).RunAsync(operationCount: 7))];
        int steps = 0;
        for (; !clients.TrueForAll(client => client.IsCompleted) && steps < StepsMax; steps++)
        {
            _isDraining |= steps > 1000;
            Step();
        }

        if (clients.Find(client => client.IsFaulted) is { } failed)
            return $"failed: {failed.Exception!.InnerException}";
        if (clients.Exists(client => !client.IsCompleted))
            return $"liveness: a client still waits after {steps} steps; {string.Join("; ", Shards.Select(Describe))}";

        // Let everything in flight finish, and then read the final state.
        _isDraining = true;
        for (int i = 0; i < 100; i++)
            Step();
        foreach (ScriptedShard shard in Shards)
        {
            foreach (ShardReplica replica in shard.Replicas)
                shard.Group[replica.Options.Replica].HoldsApplies = false;
            shard.Group.Commit();
        }

        return HistoryCheck.Run(Operations, FinalVersions()) ?? CompareReplicas();
    }

    private string Describe(ScriptedShard shard) =>
        $"shard {shard.Group.Shard}: term {shard.Group.Term}, {shard.Group.UncommittedCount} uncommitted of {shard.Group.CommitIndex}, "
            + $"{Oracle.AskingCount} ask, {_messages.Count} messages, " +
        string.Join(
            ", ", shard.Replicas.Select(replica => $"{replica.Options.NodeId} applied {replica.AppliedIndex} {replica.Status.Role} of "
            + $"{replica.Status.Term} serving {replica.IsServing} {replica.Fault?.Message}"));

    private void Step()
    {
        int pick = Next(100);
        ScriptedShard shard = Shards[Next(ShardCount)];
        if (IsForgetful && !_isDraining && pick < 8)
            Forget(shard);
        else if (pick < 40)
            Deliver();
        else if (pick < 60)
            Oracle.Answer(1 + Next(3));
        else if (pick < 78)
            shard.Group.Commit(1 + Next(2));
        else if (pick < 88)
            Apply(shard);
        else if (pick < 93)
            Depose();
        else if (_hasFaults && pick < 94)
            Cancel();
        else if (_isDraining || !_hasFaults)
            shard.Group.Commit();
        else if (pick < 96)
            Elect(shard);
        else if (pick < 97)
            _ = shard.Leader.RaiseHistoryLimitAsync(
                new(Oracle.Last.Value > 6 ? Oracle.Last.Value - (ulong)Next(6) : 0), _never.Token).AsTask();
        else if (pick < 98)
            Collect(shard.Replicas[Next(ScriptedShard.ReplicaCount)]);
    }

    private void Forget(ScriptedShard shard)
    {
        Collect(shard.Leader);
        _ = shard.Leader.RaiseHistoryLimitAsync(Oracle.Last, _never.Token).AsTask();
    }

    // Acts like a compaction above the last level. Tombstones stay, because the check needs them to know what a read saw. The dropped
    // versions are remembered for the check too.
    private void Collect(ShardReplica replica)
    {
        Dictionary<ShardKey, List<FinalVersion>> all = [];
        FinalState.Read(replica.Engine, replica.Shard.Value, all);
        StorageBatch batch = new();
        foreach ((ShardKey key, List<FinalVersion> versions) in all)
        {
            int kept = versions.FindLastIndex(version => version.Timestamp <= replica.HistoryLimit.Value);
            foreach (FinalVersion version in versions.Take(Math.Max(kept, 0)))
            {
                byte[] engineKey = new byte[MvccKey.BytesMax(key.Key.Length)];
                batch.Delete(engineKey.AsSpan(0, MvccKey.WriteVersion(engineKey, Requests.Bytes(key.Key), new(version.Timestamp))));
                if (!_collected.TryGetValue(key, out List<FinalVersion>? collected))
                    _collected.Add(key, collected = []);
                collected.Add(version);
            }
        }

        if (batch.Count > 0)
            replica.Engine.WriteAsync(batch).AsTask().GetAwaiter().GetResult();
    }

    private void Deliver()
    {
        if (_messages.Count == 0)
            return;
        int at = Next(_messages.Count);
        TaskCompletionSource message = _messages[at];
        _messages.RemoveAt(at);
        message.SetResult();
    }

    private void Apply(ScriptedShard shard)
    {
        ShardReplica replica = shard.Replicas[Next(ScriptedShard.ReplicaCount)];
        shard.Group[replica.Options.Replica].HoldsApplies = !_isDraining && Chance(30);
    }

    private void Elect(ScriptedShard shard)
    {
        int shardNumber = shard.Group.Shard.Value, next = 1 + Next(ScriptedShard.ReplicaCount), kept = Next(4);
        ReplicaNumber(shard, out int leader);
        bool knows = Chance(40);
        Log($"shard {shardNumber}: n{next} is elected, {kept} entries are kept at most, n{leader} {(knows ? "knows" : "does not know")}");
        shard.Group.Elect(ScriptedShard.ReplicaOf(shard.Group.Shard, next), kept, deposeOthers: knows);
        if (!knows && leader != next)
            _undeposed.Add((shardNumber - 1, leader));
    }

    private static void ReplicaNumber(ScriptedShard shard, out int leader) => leader = (int)(shard.Group.Leader!.Value.Value % 10);

    private void Depose()
    {
        if (_undeposed.Count == 0 || (!_isDraining && Chance(80)))
            return;
        (int shard, int replica) = _undeposed[0];
        _undeposed.RemoveAt(0);
        ReplicaNumber(Shards[shard], out int leader);
        if (leader == replica)
            return;
        Log($"shard {shard + 1}: n{replica} learns that it does not lead");
        Shards[shard].Group.Depose(ScriptedShard.ReplicaOf(Shards[shard].Group.Shard, replica));
    }

    private void Cancel()
    {
        if (_open.Count == 0)
            return;
        int at = Next(_open.Count);
        (CancellationTokenSource token, Operation operation) = _open[at];
        _open.RemoveAt(at);
        if (operation.End == 0)
            token.Cancel();
    }

    private Dictionary<ShardKey, List<FinalVersion>> FinalVersions() => FinalVersions(shard => shard.Leader);

    private Dictionary<ShardKey, List<FinalVersion>> FinalVersions(Func<ScriptedShard, ShardReplica> replicaOf)
    {
        Dictionary<ShardKey, List<FinalVersion>> versions = [];
        foreach (ScriptedShard shard in Shards)
            FinalState.Read(replicaOf(shard).Engine, shard.Group.Shard.Value, versions);
        foreach ((ShardKey key, List<FinalVersion> collected) in _collected)
            versions[key] = [.. (versions.GetValueOrDefault(key) ?? []).Concat(collected).Distinct().OrderBy(
                static version => version.Timestamp)];
        return versions;
    }

    private string? CompareReplicas()
    {
        string expected = Show(FinalVersions());
        for (int number = 1; number <= ScriptedShard.ReplicaCount; number++)
        {
            int replica = number;
            if (Show(FinalVersions(shard => shard[replica])) != expected)
                return $"replica n{replica} differs";
        }

        return null;

        static string Show(Dictionary<ShardKey, List<FinalVersion>> versions) =>
            string.Join(';', versions.OrderBy(entry => entry.Key.ToString(), StringComparer.Ordinal)
                .Select(entry => $"{entry.Key}:{string.Join(',', entry.Value)}"));
    }
}
#endif
