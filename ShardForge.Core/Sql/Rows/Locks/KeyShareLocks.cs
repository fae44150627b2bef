using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>PostgreSQL's rules for FOR KEY SHARE, the only lock mode that lets other transactions update the row (R45).</summary>
internal static class KeyShareLocks
{
    /// <summary>Whether a lock on the version that a statement has read also holds for a newer version.</summary>
    /// <remarks>
    /// It does not if a key has changed, or if one of the updates in between held the mode FOR UPDATE. Nodes below feature level 4 do not
    /// count such updates, so the keys are compared too. No such node has written a row with large values.
    /// </remarks>
    public static bool AcceptsNewer(Table table, byte[] readKey, byte[] read, byte[] key, byte[] newer) =>
        new RowReader(newer).KeyUpdates <= new RowReader(read).KeyUpdates
        && (RowEncoding.HasLargeValues(read) || RowEncoding.HasLargeValues(newer)
            || RowVersions.KeepsKeys(table, table.Storage.Read(readKey, read), table.Storage.Read(key, newer)));

    /// <summary>Whether the row of a KEY SHARE request is gone, or has a newer version that the lock does not accept.</summary>
    public static bool HasOtherKeys(KeyToLock key, RowLockResult newest) => key is { Item.Level.Mode: RowLockMode.KeyShare, Read: { } read }
        && (newest is { IsBlocked: false, IsPresent: false }
            || (newest.Value is { } value && !AcceptsNewer(key.Table, key.Item.Key, read, key.Item.Key, value)));

    /// <summary>Whether a blocked request waits in spite of NOWAIT or SKIP LOCKED.</summary>
    /// <remarks>
    /// These clauses apply to the version that the statement has read. If that version was updated and kept its keys, the lock is granted
    /// on it, and PostgreSQL then waits for the holders of the later versions.
    /// </remarks>
    public static bool MustWait(KeyToLock key, RowLockResult blocked) => key is { Item.Level.Mode: RowLockMode.KeyShare, Read: not null }
        && (blocked.Value is not null || blocked.Outcome == RowLockOutcome.BlockedOnLaterVersion) && !HasOtherKeys(key, blocked);
}
