using System.Buffers.Binary;
using System.Text.Json;
using System.Text.Json.Serialization;
using ShardForge.Common;
using ShardForge.Mvcc;

namespace ShardForge.Transactions;

/// <summary>The cluster's event history, as one node writes and reads it. Thread-safe.</summary>
/// <remarks>
/// An event is either stored or noted. A stored event is a key of the system namespace, so it is durable and replicated:
/// <code>
/// key     | "events/" | timestamp 8, big-endian | operation id 16 |       in the catalog's slot
///         | "events/" | ff | timestamp 8 | operation id 16 |              a change of roles or privileges
/// value   | the ClusterEvent as JSON |
/// </code>
/// The changes of roles and privileges have their own range and are kept by age, so that other events cannot push them out. Version 0.5
/// reads both ranges as one. A noted event stays on this node. That is for what every node sees anyway, such as a lost node, which may be
/// the very reason why nothing can be stored.
/// </remarks>
internal sealed class EventHistory(StoreClient client, string nodeId)
{
    public const string Ddl = "ddl", Node = "node", Setting = "setting", Backup = "backup", Move = "move", Action = "action";
    public const int StoredMax = 2_000, NotedMax = 1_000, TextLengthMax = 2_048;

    private const int WritesBetweenTrims = 100, UserLengthMax = 100, AccessChangesMax = 20_000, AccessChangesBetweenTrims = 1_000;
    private const byte AccessMark = 0xFF;

    // JSON needs at most six bytes for a character, and the fields other than the text fit in the rest.
    private const int BytesPerCharacterMax = 6, OtherFieldsBytes = 512;

    private static readonly TimeSpan s_trimEvery = TimeSpan.FromHours(1), s_accessChangesKept = TimeSpan.FromDays(365);
    private static readonly TransactionOptions s_brief = new() { Timeout = TimeSpan.FromSeconds(5), FailsOnFullDisk = true };

    // A DDL statement's event is in the same shard as the catalog, so it adds no shard to the commit.
    private static readonly Slot s_slot = Slot.OfCatalog;
    private static readonly PlacedRange s_range = Place(NamespaceKey.Prefix(KeyNamespace.System, Prefix)),
        s_ordinary = Place(NamespaceKey.Between(KeyNamespace.System, Prefix, [.. Prefix, AccessMark])),
        s_accessChanges = Place(NamespaceKey.Prefix(KeyNamespace.System, [.. Prefix, AccessMark]));

    private readonly Queue<NotedEvent> _noted = new();
    private TaskCompletionSource _trimWanted = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int _writeCount, _accessChangesSinceTrim;
    private DateTimeOffset _accessTrimmedAt;

    private static ReadOnlySpan<byte> Prefix => "events/"u8;

    private TransactionContext Context => client.Context;

    /// <summary>Stores an event that has already happened. It never fails: if the cluster cannot store the event, it is noted.</summary>
    /// <param name="kind">One of this class's constants.</param>
    /// <param name="text">A sentence that says what happened.</param>
    /// <param name="user">Who asked for it, or null.</param>
    public async Task RecordAsync(string kind, string text, string? user = null)
    {
        ClusterEvent happened = Create(kind, text, user);
        byte[] key = NewKey(Context.Timestamps.LastKnown, isAboutAccess: false);
        Context.Audit.Write(kind, AuditLog.Ok, Context.Audit.Caller with { Role = user ?? "" }, text);
        try
        {
            await client.RunInTransactionAsync((transaction, _) =>
            {
                Write(transaction, key, happened);
                return Task.FromResult(true);
            }, s_brief, CancellationToken.None).ConfigureAwait(false);
            return;
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            // If the write has happened after all, the reader sees that both copies have the same key.
        }

        Note(Convert.ToHexString(key), happened);
    }

    /// <summary>Adds the event of a DDL statement to its transaction, so that it is stored exactly if the statement commits.</summary>
    public void WriteDdl(ClientTransaction transaction, Timestamp now, string text, string role, string database, bool isAboutAccess)
    {
        if (isAboutAccess)
            Interlocked.Increment(ref _accessChangesSinceTrim);
        Write(transaction, NewKey(now, isAboutAccess), Create(Ddl, text, role) with { Database = database });
    }

    /// <summary>Keeps an event in memory. Nodes that notice the same event give it the same <paramref name="key"/>.</summary>
    /// <remarks>The key is null for an event that no other node notices.</remarks>
    public void Note(string? key, string kind, string text) => Note(key ?? Context.NextId().ToString(), Create(kind, text, user: null));

    /// <summary>Puts the events of the node's earlier runs before those of this run.</summary>
    public void RestoreNoted(List<NotedEvent> earlier)
    {
        lock (_noted)
        {
            NotedEvent[] all = [.. earlier.Concat(_noted).TakeLast(NotedMax)];
            _noted.Clear();
            Array.ForEach(all, _noted.Enqueue);
        }
    }

    public List<NotedEvent> GetNoted()
    {
        lock (_noted)
            return [.. _noted];
    }

    /// <summary>Reads the stored events, oldest first.</summary>
    public async Task<List<NotedEvent>> ReadStoredAsync(CancellationToken cancellationToken)
    {
        List<NotedEvent> events = [];
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        await foreach ((byte[] key, StoredVersion version, ReadOnlyMemory<byte> value) in
            client.ExportAsync(s_range, after: null, now, cancellationToken).ConfigureAwait(false))
        {
            ClusterEvent stored = JsonSerializer.Deserialize(value.Span, EventJson.Default.ClusterEvent)!;
            events.Add(new NotedEvent(Convert.ToHexString(key),
                stored.Kind == Ddl ? stored with { At = version.Commit.Time, CommitTimestamp = version.Commit.Value } : stored));
        }

        return events;
    }

    /// <summary>Deletes the oldest stored events now and then, until the node stops.</summary>
    public Task RunAsync()
    {
        RecurringTask task = new("event cleanup", s_trimEvery, TrimAsync)
        {
            WakeUp = () => Volatile.Read(ref _trimWanted).Task,
            IsExpected = RecurringTask.IsOutage,
        };
        return Context.Tasks.RepeatAsync(task, Context.Stopping);
    }

    private static PlacedRange Place(KeyRange keys) => new(keys, new SlotRange(s_slot.Value, s_slot.Value));

    private async Task TrimAsync()
    {
        await TrimAsync(s_ordinary, StoredMax, isExpired: static _ => false).ConfigureAwait(false);

        // This range may be ten times as long, so it is read less often.
        DateTimeOffset now = Context.TimeProvider.GetUtcNow();
        if (now - _accessTrimmedAt < s_trimEvery && Volatile.Read(ref _accessChangesSinceTrim) < AccessChangesBetweenTrims)
            return;
        Volatile.Write(ref _accessChangesSinceTrim, 0);
        await TrimAsync(s_accessChanges, AccessChangesMax, key => now - TimeOfAccessChange(key) > s_accessChangesKept)
            .ConfigureAwait(false);
        _accessTrimmedAt = now;
    }

    private static DateTimeOffset TimeOfAccessChange(byte[] key) =>
        new Timestamp(BinaryPrimitives.ReadUInt64BigEndian(NamespaceKey.BytesOf(key)[(Prefix.Length + 1)..])).Time;

    private async Task TrimAsync(PlacedRange range, int countMax, Func<byte[], bool> isExpired)
    {
        List<byte[]> keys = await client.ScanAsync(range, new ScanOptions(), Context.Stopping).Select(static entry => entry.Key)
            .ToListAsync(Context.Stopping).ConfigureAwait(false);
        foreach (byte[][] some in keys.Where((key, index) => index < keys.Count - countMax || isExpired(key)).Chunk(WritesBetweenTrims))
        {
            await client.RunInTransactionAsync((transaction, _) =>
            {
                foreach (byte[] key in some)
                    transaction.PutOwned(key, value: null);
                return Task.FromResult(true);
            }, s_brief, Context.Stopping).ConfigureAwait(false);
        }
    }

    private ClusterEvent Create(string kind, string text, string? user) => new()
    {
        At = Context.TimeProvider.GetUtcNow(),
        Kind = kind,
        Text = ShortText.Cut(text, Math.Clamp((Context.Limits.ValueBytesMax - OtherFieldsBytes) / BytesPerCharacterMax, 1, TextLengthMax)),
        User = user is null ? null : ShortText.Cut(user, UserLengthMax),
        Node = nodeId,
    };

    private void Write(ClientTransaction transaction, byte[] key, ClusterEvent happened)
    {
        transaction.PutOwned(key, JsonSerializer.SerializeToUtf8Bytes(happened, EventJson.Default.ClusterEvent));
        if (Interlocked.Increment(ref _writeCount) % WritesBetweenTrims == 0)
            Interlocked.Exchange(ref _trimWanted, new(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }

    private void Note(string key, ClusterEvent happened)
    {
        lock (_noted)
        {
            if (_noted.Count == NotedMax)
                _noted.Dequeue();
            _noted.Enqueue(new NotedEvent(key, happened));
        }
    }

    private byte[] NewKey(Timestamp now, bool isAboutAccess)
    {
        OperationId id = Context.NextId();
        Span<byte> bytes = stackalloc byte[Prefix.Length + (isAboutAccess ? 1 : 0) + sizeof(ulong) + OperationId.Bytes];
        Prefix.CopyTo(bytes);
        if (isAboutAccess)
            bytes[Prefix.Length] = AccessMark;
        BinaryPrimitives.WriteUInt64BigEndian(bytes[^(sizeof(ulong) + OperationId.Bytes)..], now.Value);
        BinaryPrimitives.WriteUInt64BigEndian(bytes[^OperationId.Bytes..], id.High);
        BinaryPrimitives.WriteUInt64BigEndian(bytes[^sizeof(ulong)..], id.Low);
        return NamespaceKey.Create(KeyNamespace.System, bytes, s_slot);
    }
}

/// <summary>An event with the key by which its copies on several nodes are recognized.</summary>
internal sealed record NotedEvent(string Key, ClusterEvent Event);

[JsonSourceGenerationOptions(DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull)]
[JsonSerializable(typeof(ClusterEvent))]
[JsonSerializable(typeof(List<NotedEvent>))]
internal sealed partial class EventJson : JsonSerializerContext;
