using System.Runtime.InteropServices;
using System.Text;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Tests.Simulation;

/// <summary>All versions and locks of the cluster, as the log entries have written them, with the reads that they must respect.</summary>
/// <remarks>It gets each entry when the first replica applies it. It forgets no version, and knows nothing of the storage engine.</remarks>
internal sealed class StoreModel
{
    private readonly List<KeyRange> _erasedAfterFullDisk = [];
    private readonly Dictionary<string, KeyModel> _keys = new(StringComparer.Ordinal);
    private readonly Dictionary<OperationId, TransactionModel> _transactions = [];
    private readonly Dictionary<ShardId, Timestamp> _closed = [];
    private readonly Dictionary<ShardId, List<(KeyRange Range, Timestamp At)>> _scans = [];
    private readonly FeedModel _feeds = new();

    /// <summary>Is told the key, the timestamp and the value of each version that is not a tombstone.</summary>
    public Action<byte[], Timestamp, ReadOnlySpan<byte>>? Committed { get; set; }

    public IEnumerable<KeyModel> Keys => _keys.Values;

    public FeedModel Feeds => _feeds;

    public ReadModel Reads => field ??= new(this);

    /// <summary>The index of each shard's last entry with commands.</summary>
    public Dictionary<ShardId, LogIndex> LastEntries { get; } = [];

    public KeyModel this[ReadOnlySpan<byte> key] =>
        CollectionsMarshal.GetValueRefOrAddDefault(_keys, Encoding.Latin1.GetString(key), out _) ??= new(key.ToArray());

    public TransactionModel this[OperationId id] => CollectionsMarshal.GetValueRefOrAddDefault(_transactions, id, out _) ??= new(id);

    /// <summary>Returns a range with bytes of its own, because a reader may use its buffers again.</summary>
    public static KeyRange Copy(KeyRange range) =>
        range.HasEnd ? KeyRange.Between(range.Start.ToArray(), range.End.ToArray()) : KeyRange.From(range.Start.ToArray());

    /// <summary>Records a promise that a shard takes no more writes at or below a timestamp (R13).</summary>
    public void Close(ShardId shard, Timestamp closed) => _closed[shard] = Timestamp.Later(_closed.GetValueOrDefault(shard), closed);

    // A scan is forgotten only when a later one of the same range, or the closed timestamp, promises as much.
    public void NoteRead(ShardId shard, KeyRange range, Timestamp at)
    {
        List<(KeyRange Range, Timestamp At)> scans = CollectionsMarshal.GetValueRefOrAddDefault(_scans, shard, out _) ??= [];
        Timestamp closed = _closed.GetValueOrDefault(shard);
        scans.RemoveAll(each => each.At <= closed || (each.At <= at && each.Range == range));
        scans.Add((Copy(range), at));
    }

    /// <summary>Checks the version that a get has found. That may be newer than the model's, if it came from a lock.</summary>
    public void CheckGet(KeyModel key, Timestamp at, Timestamp found, byte[]? value)
    {
        KeyModel.Version due = key.VersionAt(at);
        bool mayBeGone = due.MayBeCollected || due.Commit <= key.ErasedUpTo;
        if (found < due.Commit && !(found.IsZero && mayBeGone))
            Invariants.Fail($"reads {key} at {at}, and finds the version {found} in place of {due.Commit}");
        if (!found.IsZero && found == due.Commit && (value is null ? !mayBeGone : KeyModel.HashOf(value) != due.Value))
            Invariants.Fail($"reads the version {found} of {key} with another value than was written");
        key.NoteRead(at);
    }

    /// <summary>Whether a key's range was erased after a full disk, perhaps with staged writes that never became versions (R89).</summary>
    public bool MayLackVersions(ReadOnlySpan<byte> userKey)
    {
        if (_erasedAfterFullDisk.Count == 0 || NamespaceKey.NamespaceOf(userKey) != KeyNamespace.Tables)
            return false;
        ReadOnlyMemory<byte> engineKey = MvccKey.PrefixRange(KeySpace.Version, userKey).Start;
        return _erasedAfterFullDisk.Exists(range => range.Contains(engineKey.Span));
    }

    public void Apply(ShardId shard, LogIndex index, ReadOnlySpan<byte> entry)
    {
        LastEntries[shard] = index;
        ShardEntryReader commands = new(entry);
        List<(TransactionModel Transaction, Timestamp Commit)> resolved = [];
        while (commands.MoveNext())
        {
            bool isPlain = commands.Kind == ShardCommandKind.Writes;
            StorageBatchReader writes = new(isPlain || commands.Kind == ShardCommandKind.WritesWithLocks ? commands.Payload : []);
            while (writes.MoveNext())
                Apply(shard, index, writes, isPlain, resolved);
        }

        foreach ((TransactionModel transaction, Timestamp commit) in resolved)
            transaction.CheckResolution(commit);
        Close(shard, commands.Closed);
    }

    private void Apply(ShardId shard, LogIndex index, StorageBatchReader write, bool isPlain, List<(TransactionModel, Timestamp)> resolved)
    {
        Span<byte> buffer = new byte[write.Key.Length];
        KeySpace space = MvccKey.SpaceOf(write.Key);
        if (write.Kind == StorageOperationKind.DeleteRange)
            Erase(shard, index, write.Key, write.Value);
        else if (StagedTransaction.RecordKeys.Contains(write.Key))
            CommitInvariants.NoteRecord(shard, write.Key, write.Kind == StorageOperationKind.Put ? write.Value : []);
        if (write.Kind == StorageOperationKind.DeleteRange || space is not (KeySpace.Version or KeySpace.Lock)
            || !MvccKey.TryReadUserKey(write.Key, space, buffer, out int length, out int prefixBytes))
        {
            return;
        }

        KeyModel key = this[buffer[..length]];
        if (space == KeySpace.Lock && write.Kind == StorageOperationKind.Put)
        {
            LockView taken = LockView.Read(write.Value);
            Chronicle.NoteEntry(shard, index, key, taken.Transaction, "locks it for a commit from", taken.MinimumCommit);
            CheckNew(shard, key, taken.MinimumCommit, taken.Transaction);
            this[taken.Transaction].Lock(key, taken, this);
        }
        else if (space == KeySpace.Lock)
        {
            Chronicle.NoteEntry(shard, index, key, key.Holder?.Id ?? default, "unlocks it", default);
            key.Holder?.Unlock(key);
        }
        else if (write.Kind == StorageOperationKind.Put)
        {
            Timestamp commit = MvccKey.ReadSuffix(write.Key[prefixBytes..]);
            VersionHeader header = VersionHeader.Read(write.Value, out int headerBytes);
            Chronicle.NoteEntry(shard, index, key, header.Operation, header.IsDeleted ? "deletes it at" : "writes it at", commit);
            if (isPlain)
                CheckNew(shard, key, commit, header.Operation);
            else if (key.Holder is { } holder && holder.Id == header.Operation)
                resolved.Add((holder, commit));
            KeyModel.Version version =
                new(commit, header.Operation, header.IsDeleted ? null : KeyModel.HashOf(write.Value[headerBytes..]), header.Expiry);
            key.EngineKey = write.Key.ToArray();
            key.Add(version);
            _feeds.Add(key, version);
            LeaseInvariants.NoteVersion(key.Bytes);
            if (!header.IsDeleted)
                Committed?.Invoke(key.Bytes, commit, write.Value[headerBytes..]);
        }
    }

    private void Erase(ShardId shard, LogIndex index, ReadOnlySpan<byte> start, ReadOnlySpan<byte> end)
    {
        if (ErrorJudge.Since(TimeSpan.Zero).HasFlag(Effects.FullDisk))
            _erasedAfterFullDisk.Add(KeyRange.Between(start.ToArray(), end.ToArray()));
        foreach (KeyModel key in _keys.Values)
        {
            if (key.Versions.Count == 0 || start.SequenceCompareTo(key.EngineKey) > 0 || end.SequenceCompareTo(key.EngineKey) <= 0)
                continue;
            key.ErasedUpTo = key.Versions[^1].Commit;
            Chronicle.NoteEntry(shard, index, key, default, "erases its range", default);
        }
    }

    // A new version or lock lies above everything that anybody has seen of its key (R06, R07, R13, R16).
    private void CheckNew(ShardId shard, KeyModel key, Timestamp commit, OperationId id)
    {
        Timestamp scanned = default;
        foreach ((KeyRange range, Timestamp at) in _scans.GetValueOrDefault(shard) ?? [])
            scanned = at >= commit && range.ContainsOfNamespace(key.Bytes) ? at : scanned;
        CheckAbove(key.HighestRead, "was read at");
        CheckAbove(scanned, "was scanned at");
        CheckAbove(_closed.GetValueOrDefault(shard), "is in a shard that was closed at");
        CheckAbove(key.Versions.Count == 0 ? default : key.Versions[^1].Commit, "has a version at");
        if (_transactions.GetValueOrDefault(id)?.IsBarredFrom(key) == true)
            Invariants.Fail($"applies a write of {key} by {id}, although a leader has answered that it will never come (R17)");

        void CheckAbove(Timestamp known, string what)
        {
            if (commit <= known)
                Invariants.Fail($"applies a write of {key} at {commit} by {id}, although the key {what} {known}");
        }
    }
}
