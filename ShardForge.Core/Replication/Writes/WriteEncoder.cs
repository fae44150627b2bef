using System.Runtime.CompilerServices;
using ShardForge.Mvcc;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Writes;

/// <summary>Turns an evaluated write into engine writes. Stateless.</summary>
internal static class WriteEncoder
{
    private const int StackKeyBytes = 256;

    /// <summary>Writes the versions of a single-shard commit at its commit timestamp.</summary>
    public static void WriteVersions(StorageBatch batch, RegisteredWrite write)
    {
        if (write.Request.IsFill)
        {
            PutFill(batch, write.Request.Writes, write.CommitTimestamp);
            return;
        }

        if (write.ChangedValue is { } changed)
        {
            PutVersion(
                batch, write.Request.Writes.KeyAt(0), write.CommitTimestamp, write.Request.Id, changed, isDelete: false,
                write.FoundExpiry);
            return;
        }

        for (int i = 0; i < write.Request.Writes.Length; i++)
            PutVersion(batch, write.Request.Writes.Read(i), write.CommitTimestamp, write.Request.Id);
    }

    /// <summary>Writes one step of a cross-shard commit: prewrite locks, the decision, a resolution or a rollback mark.</summary>
    public static void EncodeStep(StorageBatch batch, RegisteredWrite write)
    {
        WriteRequest request = write.Request;
        switch (request.Step)
        {
            case WriteStep.Prewrite:
                PutLocks(batch, write);
                break;
            case WriteStep.Resolve:
                EndLocks(batch, write);
                break;
            case WriteStep.Decide:
                EndLocks(batch, write);
                OperationRecord decision = new(!request.CommitAt.IsZero, request.CommitAt, write.Written);
                ReadOnlySpan<byte> others = decision.IsCommitted ? LockView.Read(write.Locks![0].Span).Others : KeyList.None;
                PutOperation(batch, request, OperationRecordKind.Decision, decision, others);
                break;
            default:
                Invariant.Require(request.Step == WriteStep.Mark);
                PutOperation(batch, request, OperationRecordKind.Mark, new(IsCommitted: false, default, write.Written), KeyList.None);
                break;
        }
    }

    public static void PutVersion(StorageBatch batch, in PackedWrite write, Timestamp commit, OperationId id) =>
        PutVersion(batch, write.Key, commit, id, write.Value, write.IsDelete, VersionHeader.ExpiryAfter(commit, write.LifeMilliseconds));

    // A fill is never retried, so its versions need no operation id.
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private static void PutFill(StorageBatch batch, WriteRun writes, Timestamp commit)
    {
        Span<byte> stack = stackalloc byte[StackKeyBytes];
        for (int i = 0; i < writes.Length; i++)
        {
            PackedWrite write = writes.Read(i);
            Invariant.Check(!write.IsDelete && write.LifeMilliseconds == 0);
            ReadOnlySpan<byte> key = write.Key, value = write.Value;
            Span<byte> engineKey = Room(stack, MvccKey.BytesMax(key.Length));
            Span<byte> version = batch.PutBlank(engineKey[..MvccKey.WriteVersion(engineKey, key, commit)], 1 + value.Length);
            version[0] = VersionHeader.Bare;
            value.CopyTo(version[1..]);
        }
    }

    private static void PutLocks(StorageBatch batch, RegisteredWrite write)
    {
        PrewriteSpec spec = write.Request.Prewrite!;
        Span<byte> stack = stackalloc byte[StackKeyBytes];
        for (int i = 0; i < write.Request.Writes.Length; i++)
        {
            if (write.Skipped is { } skipped && skipped[i])
                continue;
            PackedWrite keyWrite = write.Request.Writes.Read(i);

            // A committed transaction's lock on this key becomes a version, and the new lock overwrites it.
            PutMetVersion(batch, write, i);
            LockView record = new()
            {
                MinimumCommit = write.CommitTimestamp,
                Transaction = write.Request.Id,
                Start = write.Request.Age,
                Primary = spec.Primary,
                Others = keyWrite.Key.SequenceEqual(spec.Primary) ? KeyList.Encode(spec.SecondaryKeys) : KeyList.None,
                IsExplicit = spec.IsExplicit,
                IsDelete = keyWrite.IsDelete,
                Value = keyWrite.Value,
                LifeMilliseconds = keyWrite.LifeMilliseconds,
            };
            Span<byte> engineKey = Room(stack, MvccKey.BytesMax(keyWrite.Key.Length));
            record.Write(batch.PutBlank(engineKey[..MvccKey.WriteLock(engineKey, keyWrite.Key)], record.Bytes));
        }
    }

    /// <summary>Resolves the committed transactions' locks that a single-shard commit found, into versions below its own.</summary>
    public static void EndMetLocks(StorageBatch batch, RegisteredWrite write)
    {
        if (write.Met is null)
            return;
        for (int i = 0; i < write.Request.Writes.Length; i++)
        {
            if (PutMetVersion(batch, write, i))
                DeleteLock(batch, write.Request.Writes.KeyAt(i));
        }
    }

    private static bool PutMetVersion(StorageBatch batch, RegisteredWrite write, int key)
    {
        Timestamp commit = default;
        if (write.Met?.Find(key, out commit) is not { } met)
            return false;
        Invariant.Require((commit < write.CommitTimestamp || write.Request.IsStaging) && commit >= met.MinimumCommit);
        PutVersion(
            batch, write.Request.Writes.KeyAt(key), commit, met.Transaction, met.Value, met.Value is null,
            VersionHeader.ExpiryAfter(commit, met.LifeMilliseconds));
        return true;
    }

    // Turns the locks into versions for a commit, or only deletes them for an abort.
    private static void EndLocks(StorageBatch batch, RegisteredWrite write)
    {
        if (write.Locks is not { } locks)
            return;
        Timestamp commit = write.Request.CommitAt;
        WriteRun keys = write.Request.Writes;

        // Write all versions and then delete all locks: an engine inserts adjacent keys faster than keys that alternate between two spaces.
        for (int i = 0; i < locks.Length && !commit.IsZero; i++)
        {
            if (locks[i].IsEmpty)
                continue;
            LockView held = LockView.Read(locks[i].Span);
            Invariant.Require(held.Transaction == write.Request.Id);
            Timestamp expiry = VersionHeader.ExpiryAfter(commit, held.LifeMilliseconds);
            PutVersion(batch, keys.KeyAt(i), commit, held.Transaction, held.Value, held.IsDelete, expiry);
        }

        for (int i = 0; i < locks.Length; i++)
        {
            if (!locks[i].IsEmpty)
                DeleteLock(batch, keys.KeyAt(i));
        }
    }

    private static void DeleteLock(StorageBatch batch, ReadOnlySpan<byte> key)
    {
        Span<byte> engineKey = Room(stackalloc byte[StackKeyBytes], MvccKey.BytesMax(key.Length));
        batch.Delete(engineKey[..MvccKey.WriteLock(engineKey, key)]);
    }

    private static void PutOperation(
        StorageBatch batch, WriteRequest request, OperationRecordKind kind, OperationRecord record, ReadOnlySpan<byte> others)
    {
        ReadOnlySpan<byte> key = request.Writes.KeyAt(0);
        Span<byte> engineKey = Room(stackalloc byte[StackKeyBytes], MvccKey.OperationBytesMax(key.Length));
        int keyBytes = MvccKey.WriteOperation(engineKey, key, kind, request.Id);
        Span<byte> bytes = batch.PutBlank(engineKey[..keyBytes], OperationRecord.BytesWith(others));
        record.WriteWith(bytes, others);
        Invariant.Check(OperationRecord.Read(bytes) == record);
    }

    [SkipLocalsInit]
    private static void PutVersion(
        StorageBatch batch, ReadOnlySpan<byte> key, Timestamp commit, OperationId id, ReadOnlySpan<byte> value, bool isDelete,
        Timestamp expiry)
    {
        Invariant.Check(!isDelete || value.IsEmpty);
        VersionHeader header = new() { IsDeleted = isDelete, Operation = id, Expiry = expiry };
        Span<byte> engineKey = Room(stackalloc byte[StackKeyBytes], MvccKey.BytesMax(key.Length));
        Span<byte> bytes = batch.PutBlank(engineKey[..MvccKey.WriteVersion(engineKey, key, commit)], header.Bytes + value.Length);
        int headerBytes = header.Write(bytes);
        Invariant.Check(headerBytes == header.Bytes);
        value.CopyTo(bytes[headerBytes..]);
    }

    private static Span<byte> Room(Span<byte> stack, int bytes) => bytes <= stack.Length ? stack : new byte[bytes];
}
