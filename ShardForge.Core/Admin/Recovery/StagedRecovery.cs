using ShardForge.Mvcc;
using ShardForge.Replication.Staging;
using ShardForge.Storage;

namespace ShardForge.Admin.Recovery;

/// <summary>Reads the staged writes of a surviving replica, for the transactions that committed by the recovered moment.</summary>
internal sealed class StagedRecovery(IStorageEngine engine, StagedTransaction[] committed)
{
    /// <summary>Returns the transactions whose outcome keys show in a replica that they committed after a timestamp.</summary>
    public static IEnumerable<(OperationId Id, StagedReach? Reach)> FindCommitted(IStorageEngine engine, Timestamp after)
    {
        using IStorageIterator versions = engine.Scan(MvccKey.VersionRange(StagingRequests.OutcomeKeys));
        while (versions.MoveNext())
        {
            VersionHeader header = VersionHeader.Read(versions.Value, out int headerBytes);
            if (StagingRequests.IsCommitted(versions.Value[headerBytes..], out StagedReach? reach)
                && MvccKey.ReadSuffix(versions.Key[^MvccKey.SuffixBytes..]) > after)
            {
                yield return (header.Operation, reach);
            }
        }
    }

    /// <summary>Whether a staged write replaces the key's versions.</summary>
    public bool Replaces(byte[] key) =>
        Array.Exists(committed, each => StagedKey.Find(engine, each, key) is not null && !StagedKey.IsPublished(engine, each, key));

    /// <summary>Returns the staged writes that are not versions yet, as locks.</summary>
    public IEnumerable<(byte[] Key, LockRecord Write)> Read()
    {
        foreach (StagedTransaction each in committed.Where(static each => each.Ranges.Count > 0))
        {
            using StagedCursor cursor = new(engine, each, KeyRange.From(each.Ranges[0].Start), reverse: false, new StorageScanOptions());
            while (cursor.MoveNext())
            {
                if (cursor.Write is { } write && !StagedKey.IsPublished(engine, each, cursor.Key))
                    yield return (cursor.Key.ToArray(), each.ToLock(write));
            }
        }
    }
}
