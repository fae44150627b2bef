using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>A stored schema change job. Its node increments <paramref name="Beat"/> as a heartbeat while the job runs.</summary>
internal sealed record JobRow(Guid Id, long Beat);

/// <summary>The system tables that store schema change jobs and their claims on key ranges.</summary>
/// <remarks><code>
/// 24 jobs      (id)             heartbeat; columns 3 to 6 stay unused, because older builds would run a statement stored there
/// 25 claims    (job, prefix)    a key range that the job writes outside of its transaction
/// </code>
/// A claim is written before the first key of its range. It is deleted either by the commit that publishes the range, or by the end of the
/// job, which hands the range to <see cref="DroppedRangeSweeper"/>. Both write the claim, so only one of them succeeds.
/// </remarks>
internal static class JobRows
{
    private static readonly TableStorage s_jobs =
        SystemTables.Define(24, "jobs", 1, ("id", SqlTypes.Uuid), ("beat", SqlTypes.Int8)).Storage;

    private static readonly TableStorage s_claims =
        SystemTables.Define(25, "claims", 2, ("job", SqlTypes.Uuid), ("prefix", SqlTypes.Bytea)).Storage;

    public static byte[] KeyOf(Guid job) => s_jobs.KeyOf([SqlValue.From(job)]);

    public static byte[] KeyOfClaim(Guid job, byte[] prefix) => s_claims.KeyOf([SqlValue.From(job), SqlValue.From(prefix)]);

    public static void Put(ClientTransaction transaction, JobRow job) =>
        transaction.Put(KeyOf(job.Id), s_jobs.ValueOf([default, SqlValue.From(job.Beat)], transaction: 0));

    public static IAsyncEnumerable<JobRow> ReadAllAsync(StoreClient client, CancellationToken cancellationToken) => client
        .ScanAsync(SystemTables.RangeOf(s_jobs.Table.Id, s_jobs.Table.Id), new ScanOptions(), cancellationToken)
        .Select(static entry => s_jobs.Read(entry.Key, entry.Value))
        .Select(static row => new JobRow(row[0].Uuid, row[1].Integer));

    /// <summary>Deletes a job, and queues the ranges that it has not published for deletion.</summary>
    /// <returns>False if the job had already been ended.</returns>
    public static async Task<bool> EndAsync(ClientTransaction transaction, Guid job, CancellationToken cancellationToken)
    {
        if (await transaction.GetAsync(KeyOf(job), cancellationToken).ConfigureAwait(false) is null)
            return false;
        transaction.Put(KeyOf(job), null);
        await foreach ((byte[] key, byte[] prefix) in transaction
            .ScanAsync(SystemTables.RangeOf(s_claims.Table.Id, s_claims.Table.Id), new ScanOptions(), cancellationToken)
            .ConfigureAwait(false))
        {
            if (!key.AsSpan().SequenceEqual(KeyOfClaim(job, prefix)))
                continue;
            transaction.Put(key, null);
            transaction.Put(DroppedRangeSweeper.NoteOf(prefix), prefix);
        }

        return true;
    }
}
