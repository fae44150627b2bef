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
    private const int RangesKept = 16;

    private readonly Dictionary<string, KeyModel> _keys = new(StringComparer.Ordinal);
    private readonly Dictionary<OperationId, TransactionModel> _transactions = [];
    private readonly Dictionary<ShardId, Timestamp> _closed = [];
    private readonly Dictionary<ShardId, Queue<(KeyRange Range, Timestamp At)>> _scans = [];
    private bool _hasErased;

    /// <summary>Is told the key, the timestamp and the value of each version that is not a tombstone.</summary>
    public Action<byte[], Timestamp, ReadOnlySpan<byte>>? Committed { get; set; }

    public KeyModel this[ReadOnlySpan<byte> key] =>
        CollectionsMarshal.GetValueRefOrAddDefault(_keys, Encoding.Latin1.GetString(key), out _) ??= new(key.ToArray());

    public TransactionModel this[OperationId id] => CollectionsMarshal.GetValueRefOrAddDefault(_transactions, id, out _) ??= new(id);

    /// <summary>Records a promise that a shard takes no more writes at or below a timestamp (R13).</summary>
    public void Close(ShardId shard, Timestamp closed) => _closed[shard] = Timestamp.Later(_closed.GetValueOrDefault(shard), closed);

    public void NoteRead(ShardId shard, KeyRange range, Timestamp at)
    {
        Queue<(KeyRange, Timestamp)> scans = CollectionsMarshal.GetValueRefOrAddDefault(_scans, shard, out _) ??= new();

        // The reader may use its buffers again.
        byte[] start = range.Start.ToArray();
        scans.Enqueue((range.HasEnd ? KeyRange.Between(start, range.End.ToArray()) : KeyRange.From(start), at));
        if (scans.Count > RangesKept)
            scans.Dequeue();
    }

    /// <summary>Checks the version that a get has found. That may be newer than the model's, if it came from a lock.</summary>
    public void CheckGet(KeyModel key, Timestamp at, Timestamp found)
    {
        KeyModel.Version due = key.Versions.FindLast(version => version.Commit <= at);
        bool mayBeGone = due.MayBeCollected || (_hasErased && NamespaceKey.IsReserved(key.Bytes));
        if (found < due.Commit && !(found.IsZero && mayBeGone))
            Invariants.Fail($"reads {key} at {at}, and finds the version {found} in place of {due.Commit}");
        key.NoteRead(at);
    }

    public void Apply(ShardId shard, ReadOnlySpan<byte> entry)
    {
        ShardEntryReader commands = new(entry);
        List<(TransactionModel Transaction, Timestamp Commit)> resolved = [];
        while (commands.MoveNext())
        {
            bool isPlain = commands.Kind == ShardCommandKind.Writes;
            StorageBatchReader writes = new(isPlain || commands.Kind == ShardCommandKind.WritesWithLocks ? commands.Payload : []);
            while (writes.MoveNext())
                Apply(shard, writes, isPlain, resolved);
        }

        foreach ((TransactionModel transaction, Timestamp commit) in resolved)
            transaction.CheckResolution(commit);
        Close(shard, commands.Closed);
    }

    private void Apply(ShardId shard, StorageBatchReader write, bool isPlain, List<(TransactionModel, Timestamp)> resolved)
    {
        Span<byte> buffer = new byte[write.Key.Length];
        KeySpace space = MvccKey.SpaceOf(write.Key);
        _hasErased |= write.Kind == StorageOperationKind.DeleteRange;
        if (write.Kind == StorageOperationKind.DeleteRange || space is not (KeySpace.Version or KeySpace.Lock)
            || !MvccKey.TryReadUserKey(write.Key, space, buffer, out int length, out int prefixBytes))
        {
            return;
        }

        KeyModel key = this[buffer[..length]];
        if (space == KeySpace.Lock && write.Kind == StorageOperationKind.Put)
        {
            LockView taken = LockView.Read(write.Value);
            CheckNew(shard, key, taken.MinimumCommit, taken.Transaction);
            this[taken.Transaction].Lock(key, taken, this);
        }
        else if (space == KeySpace.Lock)
        {
            key.Holder?.Unlock(key);
        }
        else if (write.Kind == StorageOperationKind.Put)
        {
            Timestamp commit = MvccKey.ReadSuffix(write.Key[prefixBytes..]);
            VersionHeader header = VersionHeader.Read(write.Value, out int headerBytes);
            if (isPlain)
                CheckNew(shard, key, commit, header.Operation);
            else if (key.Holder is { } holder && holder.Id == header.Operation)
                resolved.Add((holder, commit));
            key.Add(new(commit, header.Operation, header.IsDeleted || !header.Expiry.IsZero));
            if (!header.IsDeleted)
                Committed?.Invoke(key.Bytes, commit, write.Value[headerBytes..]);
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
