using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Upkeep;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Node.Purge;

/// <summary>Finds the commit records and abort markers that have a user's deleted key. They must stay for the horizon (R18).</summary>
internal static class DeletedKeyRecords
{
    private const int RecordsAtOnce = 10_000, KeysAtOnce = 64, TracesTableId = 50;

    /// <summary>With more keys than this, waiting for the horizon is cheaper than reading them.</summary>
    private const int KeysMax = 10_000;

    /// <summary>Whether a replica may have such a record from before a timestamp, or of a commit up to it.</summary>
    /// <remarks>A commit is acknowledged before its record is written, so the record of an earlier commit can have a later time.</remarks>
    public static async Task<bool> AnyAsync(ShardReplica replica, StoreClient client, Timestamp before, CancellationToken cancellationToken)
    {
        List<byte[]> keys = [];
        byte[]? from = null;
        do
        {
            cancellationToken.ThrowIfCancellationRequested();
            List<ExpiredOperation> records = [];
            from = replica.FindExpiredOperations(before, from, RecordsAtOnce, records, commitsUpTo: before);
            keys.AddRange(records.SelectMany(static record => record.Others.Append(UserKeyOf(record.EngineKey))).Where(IsOfUser));
            if (keys.Count > KeysMax)
                return true;
        }
        while (from is not null);
        foreach (byte[][] some in keys.Chunk(KeysAtOnce))
        {
            byte[]?[] values = await client.RunSystemTransactionAsync(
                (transaction, token) => transaction.GetManyAsync([.. some], token).AsTask(), SystemTransactions.Options, cancellationToken)
                .ConfigureAwait(false);
            if (Array.Exists(values, static value => value is null))
                return true;
        }

        return false;
    }

    private static byte[] UserKeyOf(byte[] engineKey)
    {
        byte[] key = new byte[engineKey.Length];
        return MvccKey.TryReadUserKey(engineKey, KeySpace.Operation, key, out int bytes, out _) ? key[..bytes] : [];
    }

    // A user table's storage id is negative, or above those of the catalog. Traces and journals have the keys of users' rows.
    private static bool IsOfUser(byte[] key)
    {
        if (!NamespaceKey.IsReserved(key))
            return key.Length > 0;
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables)
            return false;
        ReadOnlySpan<byte> bytes = NamespaceKey.BytesOf(key);
        return KeyEncoding.ReadInteger(ref bytes) is < 0 or TracesTableId or >= Oids.FirstUserId;
    }
}
