#if RULE_SWITCHES
using System.Globalization;
using System.Reflection;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;
using ShardForge.Tests.Replication.Random;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Plays a scenario, which is a history written as text, against two shards on scripted Raft groups.</summary>
/// <remarks><code>
/// oracle at 50                         sets the oracle's next timestamp
/// oracle hold | go                     delays the oracle's responses (each is chosen on request, and arrives late), or stops delaying
/// oracle answer [n] | answer #2        releases all delayed responses, the first n, or only the second
/// commits hold | commit [n] | commits go        controls the commits of shard 1; shard 2 commits immediately
/// elect n2 [keep 1] [unknown to n1] | depose n1        changes the leader of shard 1; "keep" counts the uncommitted entries that survive
/// applies hold n2 | applies go n2      suspends or resumes applying on a replica
/// w1: put k=v | delete k | batch k=v j=w | cas k a->b        a write ("-" means absent)
/// t1: txn from 50 reads k j writes k=v                       a single-shard transaction; "reads" makes it serializable
/// g1: get k | get k at 55 | get k at now | scan at 55        a read; a repeated name continues the same operation
/// begin s1                             takes the timestamp of s1 now; its reads come later
/// over t from 20 writes k=v 2/j=w      declares a cross-shard transaction, whose first key is the primary; its steps follow one by one
/// t: prewrite 1 | t: decide [abort] | t: resolve 1        a step for the keys in shard 1; the commit timestamp is the largest minimum
///                                      commit timestamp among the first responses
/// t commits                            the coordinator acknowledges if every prewrite succeeded, and otherwise reports a failure
/// t: decide another                    another client has found all locks, and decides in place of the owner
/// m: mark t 2/j                        another client looks for the lock of t, and sets an abort marker if there is none
/// closes                               as the first command: timestamps are closed immediately instead of seconds later
/// f1: stale k at 55                    a read on a follower (@n2), at or below its closed timestamp
/// p: closes 100 @n2                    n2 asks the leader of shard 1 to close a timestamp
/// f1: changes above 5 up to 60         a change feed page of shard 1, with its changes and its resolved timestamp
/// w1: ... @n2                          sends the request to n2 instead of the leader
/// retry w1 | cancel w1                 sends the request again with the same id, or expires its deadline
/// limit 80 | collect | hide k          raises the history limit, collects old versions, or removes k as a split would
/// </code>
/// A key belongs to shard 1 unless it is written 2/k. Each operation is added to the transcript when it ends. After the last command,
/// everything that is delayed is released and the history is checked.
/// </remarks>
internal sealed class Scenario : IAsyncDisposable
{
    private readonly ScriptedOracle _oracle = new();
    private readonly ScriptedShard[] _shards = new ScriptedShard[2];
    private readonly List<Operation> _operations = [];
    private readonly Dictionary<string, (Operation Operation, ShardCall Call, CancellationTokenSource Token)> _named = [];
    private readonly List<string> _transcript = [];
    private readonly Dictionary<string, OverShards> _overShards = [];
    private readonly List<Task> _running = [];
    private readonly List<(string Name, ulong Above, ulong Resolved, List<ChangeEvent> Changes)> _feeds = [];
    private readonly Dictionary<ShardKey, List<FinalVersion>> _removed = [];
    private long _now;

    private Scenario()
    {
    }

    /// <summary>Plays the commands, with the named rules disabled.</summary>
    /// <returns>The transcript, whose last line is the verdict.</returns>
    public static IReadOnlyList<string> Play(IEnumerable<string> commands, IEnumerable<string> rulesOff) =>
        InlineContinuations.Run(() => PlayAsync(commands, rulesOff));

    public async ValueTask DisposeAsync()
    {
        foreach (ScriptedShard shard in _shards)
            await shard.DisposeAsync();
    }

    private static async Task<IReadOnlyList<string>> PlayAsync(IEnumerable<string> commands, IEnumerable<string> rulesOff)
    {
        ReplicationRules rules = new();
        foreach (string rule in rulesOff)
        {
            PropertyInfo property = typeof(ReplicationRules).GetProperty(rule) ?? throw new ArgumentException($"There is no rule {rule}.");
            property.SetValue(rules, value: false);
        }

        await using Scenario scenario = new();
        string[] script = [.. commands];
        bool closes = script is ["closes", ..];
        for (int shard = 0; shard < scenario._shards.Length; shard++)
        {
            scenario._shards[shard] = await ScriptedShard.OpenAsync(shard + 1, scenario._oracle, configure: options => options with
            {
                Rules = rules,
                EntriesInFlightMax = 1,
                EntryBytesTarget = 1,
                ClosedLag = closes ? TimeSpan.Zero : TimeSpan.FromSeconds(3),
            });
        }

        scenario._oracle.ChoosesWhenAsked = true;
        foreach (string command in script.Where(command => command != "closes"))
        {
            scenario._now++;
            scenario.Run(command);
        }

        scenario.Finish();
        return scenario._transcript;
    }

    private void Run(string command)
    {
        string[] words = command.Split(' ', StringSplitOptions.RemoveEmptyEntries);
        if (words[0].EndsWith(':'))
        {
            Start(words[0][..^1], words[1..]);
            return;
        }

        string second = words.Length > 1 ? words[1] : "";
        switch (words[0])
        {
            case "oracle":
                RunOracle(second, words);
                break;
            case "begin":
                Begin(second);
                break;
            case "over":
                BeginOver(second, words);
                break;
            case var name when second == "commits" && _overShards.TryGetValue(name, out OverShards? over):
                Acknowledge(name, over);
                break;
            case "commits":
                _shards[0].Group.HoldsCommits = second == "hold";
                if (second == "go")
                    _shards[0].Group.Commit();
                break;
            case "commit":
                _shards[0].Group.Commit(second.Length > 0 ? Number(second) : null);
                break;
            case "elect":
                int keep = Array.IndexOf(words, "keep");
                _shards[0].Group.Elect(
                    ScriptedShard.ReplicaOf(new(1), Node(second)), keep > 0 ? Number(words[keep + 1]) : 0,
                    deposeOthers: !words.Contains("unknown"));
                break;
            case "depose":
                _shards[0].Group.Depose(ScriptedShard.ReplicaOf(new(1), Node(second)));
                break;
            case "applies":
                _shards[0].Group[ScriptedShard.ReplicaOf(new(1), Node(words[2]))].HoldsApplies = second == "hold";
                break;
            case "retry":
                (Operation operation, ShardCall call, _) = _named[second];
                CancellationTokenSource token = new();
                _named[second] = (operation, call, token);
                Send(
                    $"{second} again", operation, call with { Request = (WriteRequest)call.Request with { IsRetry = true } }, NodeOf(words),
                    token.Token);
                break;
            case "cancel":
                _named[second].Token.Cancel();
                break;
            case "limit":
                _running.Add(_shards[0].Leader.RaiseHistoryLimitAsync(new((ulong)Number(second)), CancellationToken.None).AsTask());
                break;
            case "collect":
                Remove(Collect);
                break;
            case "hide":
                foreach (ShardReplica replica in _shards[0].Replicas)
                    replica.Reshape(new Epoch(1), new SlotRange(1, 0));
                Remove((_, key, _, _) => key == second);
                break;
            default:
                throw new ArgumentException($"A scenario has no command '{command}'.");
        }
    }

    private void RunOracle(string what, string[] words)
    {
        switch (what)
        {
            case "at":
                _oracle.AdvanceTo(new((ulong)Number(words[2])));
                break;
            case "hold":
                _oracle.Holds = true;
                break;
            case "answer" when words.Length > 2 && words[2][0] == '#':
                _oracle.AnswerOne(Number(words[2][1..]) - 1);
                break;
            case "answer":
                _oracle.Answer(words.Length > 2 ? Number(words[2]) : null);
                break;
            default:
                _oracle.Holds = false;
                _oracle.Answer();
                break;
        }
    }

    private void Start(string name, string[] words)
    {
        if (words[0] is "prewrite" or "decide" or "resolve" or "mark")
        {
            _running.Add(StepAsync(name, words));
            return;
        }

        if (words[0] == "closes")
        {
            _running.Add(CloseAsync(name, (ulong)Number(words[1]), NodeOf(words)!.Value));
            return;
        }

        if (words[0] == "changes")
        {
            _running.Add(ReadChangesAsync(name, (ulong)Number(words[2]), (ulong)Number(words[5])));
            return;
        }

        Operation? operation = _operations.Find(known => known.Name == name);
        operation ??= Begin(name);
        int? node = NodeOf(words);
        words = [.. words.Where(word => word[0] != '@')];
        if (words[0] == "stale")
        {
            ReadStale(name, operation, node ?? 2, ShardKeyOf(words[1]), (ulong)Number(words[3]));
            return;
        }

        ShardCall request = Parse(operation, words);
        CancellationTokenSource token = new();
        _named[name] = (operation, request, token);
        Send(name, operation, request, node, token.Token);
    }

    private void BeginOver(string name, string[] words)
    {
        ulong start = (ulong)Number(words[3]);
        Operation operation = Begin(name);
        operation.HasTwoPoints = true;
        operation.ReadAt = start;
        operation.CommitBegin = _now;
        operation.Begin = 0;
        WriteRequest[] all = [.. words[5..].Select(write => Write(operation, [write], new(start)))];
        foreach (ShardKey key in operation.Writes)
            operation.Reads.Add((key, VersionAt(key, start)));
        PrewriteSpec spec = new()
        {
            Primary = all[0].Writes[0].Key.ToArray(),
            SecondaryKeys = [.. all[1..].Select(
            request => request.Writes[0].Key.ToArray())]
        };
        _overShards[name] = new OverShards(operation, [.. all.Zip(operation.Writes, (request, key) =>
            (request with { Step = WriteStep.Prewrite, Prewrite = spec, Start = new Timestamp(start), Age = new Timestamp(start) }).To(key.Shard))]);
    }

    private void Acknowledge(string name, OverShards over)
    {
        over.Operation.End = _now;
        over.Operation.Outcome = over.Minimums.Count == over.Prewrites.Length ? OperationOutcome.Done : OperationOutcome.NotDone;
        _transcript.Add($"{name}: {(over.Operation.Outcome == OperationOutcome.Done ? $"committed @{over.Commit.Value}" : "not written")}");
    }

    private async Task StepAsync(string name, string[] words)
    {
        OverShards over = _overShards[words[0] == "mark" ? words[1] : name];
        string step = words[0];
        if (step == "prewrite")
        {
            foreach (ShardCall prewrite in over.Prewrites.Where(prewrite => prewrite.Shard.Value == Number(words[1])))
            {
                ShardResponse response = await _shards[prewrite.Shard.Value - 1].Leader.ExecuteAsync(prewrite, CancellationToken.None);
                if (response.Status == ShardStatus.Ok)
                    over.Minimums.TryAdd(prewrite, response.Timestamp);
                _transcript.Add(
                    $"{name}: prewrite {words[1]}: "
                    + $"{(response.Status == ShardStatus.Ok ? $"M {response.Timestamp.Value}" : response.Status)}");
            }

            return;
        }

        foreach (ShardCall prewrite in over.Prewrites)
        {
            WriteRequest prewritten = (WriteRequest)prewrite.Request;
            string key = Text(prewritten.Writes[0].Key.ToArray())!;
            bool isMeant = step switch
            {
                "decide" => prewrite == over.Prewrites[0],
                "resolve" => prewrite.Shard.Value == Number(words[1]),
                _ => ShardKeyOf(words[2]) == new ShardKey(prewrite.Shard.Value, key),
            };
            if (!isMeant)
                continue;
            WriteRequest request = prewritten with
            {
                Step = step switch { "decide" => WriteStep.Decide, "resolve" => WriteStep.Resolve, _ => WriteStep.Mark },
                Prewrite = null,
                IsRetry = words.Contains("another"),
                CommitAt = step == "mark" || words.Contains("abort") ? default : over.Commit,
            };
            ShardResponse response = await _shards[prewrite.Shard.Value - 1].Leader.ExecuteAsync(request, CancellationToken.None);
            _transcript.Add($"{name}: {string.Join(' ', words)}: {response.Status} @{response.Timestamp.Value}");
        }
    }

    private sealed record OverShards(Operation Operation, ShardCall[] Prewrites)
    {
        public Dictionary<ShardCall, Timestamp> Minimums { get; } = [];

        public Timestamp Commit => Minimums.Values.Aggregate(Timestamp.Zero, Timestamp.Later);
    }

    private Operation Begin(string name)
    {
        Operation operation = new(_operations.Count + 1, name) { Name = name, Begin = _now };
        _operations.Add(operation);
        return operation;
    }

    private ShardCall Parse(Operation operation, string[] words)
    {
        ulong? at = words.Length > 2 && words[^2] == "at" ? words[^1] == "now" ? _oracle.Take().Value : (ulong)Number(words[^1]) : null;
        operation.ReadAt = at;
        switch (words[0])
        {
            case "get":
                ShardKey key = ShardKeyOf(words[1]);
                return Get(key.Key, at).To(key.Shard);
            case "scan":
                return Scan(at!.Value).To(shard: 1);
            case "put" or "batch":
                return Written(Write(operation, words[1..], _oracle.Last));
            case "delete":
                return Written(Write(operation, [$"{words[1]}=-"], _oracle.Last));
            case "cas":
                string[] change = words[2].Split("->");
                operation.Expected = (true, Absent(change[0]));
                return Written(Write(operation, [$"{words[1]}={change[1]}"], _oracle.Last) with
                {
                    HasCondition = true,
                    ExpectedValue = Absent(change[0]) is { } expected ? (ReadOnlyMemory<byte>?)Bytes(expected) : null
                });
            case "txn":
                ulong start = (ulong)Number(words[2]);
                int writes = Array.IndexOf(words, "writes");
                string[] reads = words[3] == "reads" ? words[4..writes] : [];
                // The transaction sends no reads of its own. It counts as having read the versions at its start timestamp.
                operation.HasTwoPoints = reads.Length == 0;
                operation.ReadAt = start;
                operation.CommitBegin = _now;
                operation.Begin = 0;
                foreach (string read in reads)
                    operation.Reads.Add((ShardKeyOf(read), VersionAt(ShardKeyOf(read), start)));
                // Under snapshot isolation it counts as having read the key that it writes, or no lost update could be detected.
                if (reads.Length == 0)
                    operation.Reads.Add(
                        (ShardKeyOf(words[writes + 1].Split('=')[0]), VersionAt(ShardKeyOf(words[writes + 1].Split('=')[0]), start)));
                return Written(Write(operation, words[(writes + 1)..], new(start)) with
                {
                    Start = new Timestamp(start),
                    ReadKeys = [.. reads.Select(read => (ReadOnlyMemory<byte>)Bytes(read))]
                });
            default:
                throw new ArgumentException($"A scenario has no operation '{words[0]}'.");
        }

        ShardCall Written(WriteRequest request) => request.To(operation.Writes[0].Shard);
    }

    private static WriteRequest Write(Operation operation, string[] writes, Timestamp known)
    {
        List<(string, string?)> parsed = [];
        foreach (string write in writes)
        {
            string[] parts = write.Split('=');
            ShardKey key = ShardKeyOf(parts[0]);
            operation.Writes.Add(key);
            parsed.Add((key.Key, Absent(parts[1])));
        }

        return Batch([.. parsed]) with { Id = new OperationId(0, (ulong)operation.Number), KnownTimestamp = known };
    }

    private void Send(string name, Operation operation, ShardCall request, int? node, CancellationToken cancellationToken)
    {
        ScriptedShard shard = _shards[request.Shard.Value - 1];
        ShardReplica replica = node is { } number ? shard[number] : shard.Leader;
        _running.Add(SendAsync(name, operation, replica, request, cancellationToken));
    }

    private async Task SendAsync(
        string name, Operation operation, ShardReplica replica, ShardCall call, CancellationToken cancellationToken)
    {
        ShardRequest request = call.Request;
        ShardResponse response = await replica.ExecuteAsync(call, cancellationToken);
        operation.End = _now;
        if (operation.Outcome != OperationOutcome.Done)
        {
            operation.Outcome = response.Status switch
            {
                ShardStatus.Ok => OperationOutcome.Done,
                ShardStatus.OutcomeUnknown => OperationOutcome.Unknown,
                _ => OperationOutcome.NotDone,
            };
        }

        string result = $"{response.Status}";
        if (response.Status == ShardStatus.Ok && request is WriteRequest)
        {
            result = $"written @{response.Timestamp.Value}";
        }
        else if (response.Status == ShardStatus.Ok && request is GetRequest get)
        {
            result = $"{Text(response.Value) ?? "-"} @{response.Timestamp.Value}";
            operation.Reads.Add((new ShardKey(call.Shard.Value, Text(get.Key.ToArray())!), response.Timestamp.Value));
        }
        else if (response.Status == ShardStatus.Ok)
        {
            result = Page(response);
            ulong readAt = ((ScanRequest)request).ReadAt.Value;
            foreach (ShardKey key in _operations.SelectMany(known => known.Writes).Where(key => key.Shard == call.Shard.Value).Distinct())
                operation.Reads.Add((key, response.Entries.Any(entry => Text(entry.Key) == key.Key) ? VersionAt(key, readAt) : 0));
        }
        else if (response.Status == ShardStatus.ConditionFailed)
        {
            // The operation wrote nothing, so it counts as a read.
            WriteRequest write = (WriteRequest)request;
            operation.Outcome = OperationOutcome.Done;
            operation.Writes.Clear();
            operation.Expected = default;
            operation.Reads.Add((new ShardKey(call.Shard.Value, Text(write.Writes[0].Key.ToArray())!), response.Timestamp.Value));
            result += $", it has the version @{response.Timestamp.Value}";
        }

        _transcript.Add($"{name}: {result}");
    }

    private async Task CloseAsync(string name, ulong at, int node)
    {
        ShardResponse response = await _shards[0].Leader.ExecuteAsync(
            new TransactionRequest { Question = TransactionRequestKind.Close, Transaction = default, Keys = [], Timestamp = new(at) },
                CancellationToken.None);
        _shards[0][node].NoteClosed(response);
        string answer = response.Status == ShardStatus.Ok
            ? $"closed @{response.Timestamp.Value}, at n{node} @{_shards[0][node].ClosedTimestamp.Value}"
            : response.Status.ToString();
        _transcript.Add($"{name}: {answer}");
    }

    private async Task ReadChangesAsync(string name, ulong above, ulong upTo)
    {
        ShardResponse response = await _shards[0].Leader.ExecuteAsync(
            new ChangesRequest
            {
                Watch = new(9, above),
                Range = KeyRange.All,
                Slots = SlotRange.All,
                After = new(above),
                UpTo = new(upTo),
                BytesMax = 1 << 20
            }, CancellationToken.None);
        if (response.Status != ShardStatus.Ok)
        {
            _transcript.Add($"{name}: {response.Status}");
            return;
        }

        List<ChangeEvent> changes = ChangePage.Read(response.Value);
        _feeds.Add((name, above, response.Timestamp.Value, changes));
        string shown = string.Concat(
            changes.Select(change => $"{Text(change.Key)}={Text(change.Value) ?? "-"} @{change.Timestamp.Value}, "));
        _transcript.Add($"{name}: {shown}resolved @{response.Timestamp.Value}{(response.Lock is null ? "" : $", held back by {Text(response.LockedKey)}")}");
    }

    // A feed that is resolved up to a timestamp must have delivered every change up to it.
    private string? CheckFeeds(Dictionary<ShardKey, List<FinalVersion>> versions)
    {
        foreach ((string name, ulong above, ulong resolved, List<ChangeEvent> changes) in _feeds)
        {
            foreach ((ShardKey key, List<FinalVersion> all) in versions.Where(static entry => entry.Key.Shard == 1))
            {
                foreach (FinalVersion version in all.Where(version => version.Timestamp > above && version.Timestamp <= resolved))
                {
                    if (!changes.Exists(
                        change => change.Timestamp.Value == version.Timestamp && Text(change.Key) == key.Key
                        && Text(change.Value) == version.Value))
                        return $"the feed {name}, resolved up to {resolved}, misses {key.Key} at {version.Timestamp}";
                }
            }
        }

        return null;
    }

    // R13 on a follower: at or below its closed timestamp, the engine alone answers.
    private void ReadStale(string name, Operation operation, int node, ShardKey key, ulong readAt)
    {
        ShardReplica replica = _shards[key.Shard - 1][node];
        if (replica.ClosedTimestamp.Value < readAt)
        {
            _transcript.Add($"{name}: not closed");
            return;
        }

        VersionRead version = MvccReader.Read(replica.Engine, Bytes(key.Key), new(readAt));
        operation.Begin = 0;
        operation.End = long.MaxValue;
        operation.Outcome = OperationOutcome.Done;
        operation.ReadAt = readAt;
        operation.Reads.Add((key, version.Timestamp.Value));
        _transcript.Add($"{name}: {Text(version.Value) ?? "-"} @{version.Timestamp.Value}");
    }

    private void Finish()
    {
        _now++;
        foreach (ScriptedShard shard in _shards)
            shard.Group.HoldsCommits = false;
        for (int node = 1; node <= ScriptedShard.ReplicaCount; node++)
        {
            foreach (ScriptedShard shard in _shards)
                shard.Group[ScriptedShard.ReplicaOf(shard.Group.Shard, node)].HoldsApplies = false;
            if (_shards[0][node] != _shards[0].Leader)
                _shards[0].Group.Depose(ScriptedShard.ReplicaOf(new(1), node));
        }

        RunOracle("go", []);
        foreach (ScriptedShard shard in _shards)
            shard.Group.Commit();
        foreach ((_, _, CancellationTokenSource token) in _named.Values)
            token.Cancel();
        if (_running.Find(task => !task.IsCompletedSuccessfully) is { } left)
            throw new InvalidOperationException($"A scenario ended with a task {left.Status}: {left.Exception}");
        Dictionary<ShardKey, List<FinalVersion>> versions = FinalVersions();
        _transcript.Add($"history: {HistoryCheck.Run(_operations, versions) ?? CheckFeeds(versions) ?? "ok"}");
    }

    private ulong VersionAt(ShardKey key, ulong readAt) =>
        (FinalVersions().GetValueOrDefault(key) ?? []).LastOrDefault(version => version.Timestamp <= readAt).Timestamp;

    // Includes the versions that were collected or moved away, because they once existed.
    private Dictionary<ShardKey, List<FinalVersion>> FinalVersions()
    {
        Dictionary<ShardKey, List<FinalVersion>> versions = [];
        foreach (ScriptedShard shard in _shards)
            FinalState.Read(shard.Leader.Engine, shard.Group.Shard.Value, versions);
        foreach ((ShardKey key, List<FinalVersion> removed) in _removed)
            versions[key] = [.. (versions.GetValueOrDefault(key) ?? []).Concat(removed).DistinctBy(version => version.Timestamp).OrderBy(
                version => version.Timestamp)];
        return versions;
    }

    // Mimics a compaction at the shard's history limit. Of each key, the newest version at or below the limit stays, unless it is a
    // tombstone.
    private static bool Collect(ShardReplica replica, string key, Timestamp timestamp, VersionHeader header)
    {
        Timestamp limit = replica.HistoryLimit;
        if (timestamp > limit)
            return false;
        Timestamp kept = MvccReader.ReadHeader(replica.Engine, Bytes(key), limit).Timestamp;
        return timestamp < kept || header.IsDeleted;
    }

    private void Remove(Func<ShardReplica, string, Timestamp, VersionHeader, bool> isDropped)
    {
        foreach (ShardReplica replica in _shards[0].Replicas)
        {
            StorageBatch batch = new();
            using (IStorageIterator iterator = replica.Engine.Scan(MvccKey.VersionRange(KeyRange.All)))
            {
                while (iterator.MoveNext())
                {
                    byte[] userKey = new byte[iterator.Key.Length];
                    _ = MvccKey.TryReadVersion(iterator.Key, userKey, out int length, out Timestamp timestamp);
                    VersionHeader header = VersionHeader.Read(iterator.Value, out int headerBytes);
                    ShardKey key = new(1, Text(userKey[..length])!);
                    if (!isDropped(replica, key.Key, timestamp, header))
                        continue;
                    batch.Delete(iterator.Key);
                    if (!_removed.TryGetValue(key, out List<FinalVersion>? removed))
                        _removed.Add(key, removed = []);
                    removed.Add(new FinalVersion(timestamp.Value, (int)header.Operation.Low,
                        header.IsDeleted ? null : Text(iterator.Value[headerBytes..].ToArray())));
                }
            }

            replica.Engine.WriteAsync(batch).AsTask().GetAwaiter().GetResult();
        }
    }

    private static ShardKey ShardKeyOf(string text) => text.StartsWith("2/", StringComparison.Ordinal) ? new(2, text[2..]) : new(1, text);

    private static string? Absent(string text) => text == "-" ? null : text;

    private static int? NodeOf(string[] words) => Array.Find(words, word => word[0] == '@') is { } at ? Node(at[1..]) : null;

    private static int Node(string text) => Number(text[1..]);

    private static int Number(string text) => int.Parse(text, CultureInfo.InvariantCulture);
}
#endif
