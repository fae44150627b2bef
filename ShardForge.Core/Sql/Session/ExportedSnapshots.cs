using System.Globalization;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Runs <c>pg_export_snapshot</c> and SET TRANSACTION SNAPSHOT, with which several sessions read the same state.</summary>
/// <remarks><code>
/// 4A3F0012-018C6E2B9F000003-1      process id of the exporter, timestamp, 1 | 2 serializable | 3 serializable and read-only
/// </code>
/// A snapshot is just a timestamp, so any node can use it. The importer asks the exporter's node whether the transaction is still open.
/// That shows that the versions are still kept, and that no client has made up an id to read the past.
/// </remarks>
internal static class ExportedSnapshots
{
    private const int SnapshotsMax = 1_000;
    private const char Plain = '1', Serializable = '2', SerializableReadOnly = '3';

    public static string IdOf(SqlSession session, Timestamp at, char kind = Plain) =>
        FormattableString.Invariant($"{session.ProcessId:X8}-{at.Value:X16}-{kind}");

    public static string Export(SqlSession session)
    {
        SessionTransaction transaction = session.Transaction;
        if (transaction.IsInSubtransaction)
            throw new SqlException(SqlState.ActiveTransaction, "cannot export a snapshot from a subtransaction");
        TransactionStore? store = transaction.Store;
        Timestamp at = store is null ? session.Engine.Client.Context.Timestamps.LastKnown
            : store.Snapshot.IsZero ? store.ReadAt : store.Snapshot;
        char kind = transaction.Level != SqlIsolationLevel.Serializable ? Plain : transaction.IsReadOnly ? SerializableReadOnly
            : Serializable;
        string id = IdOf(session, at, kind);

        // The snapshot of an autocommit statement ends with it.
        InProcessActivity activity = session.Activity;
        if (store is null || activity.Snapshots?.Contains(id, StringComparer.Ordinal) == true)
            return id;
        if (activity.Snapshots is null)
            store.Transaction.OnEnd += () => activity.Snapshots = null;
        else if (activity.Snapshots.Length == SnapshotsMax)
            throw new SqlException(SqlState.LimitExceeded, $"a transaction can export {SnapshotsMax} snapshots at most");
        activity.Snapshots = [.. activity.Snapshots ?? [], id];
        return id;
    }

    public static async ValueTask ImportAsync(SqlSession session, string id, CancellationToken cancellationToken)
    {
        SessionTransaction transaction = session.Transaction;
        if (transaction.IsUsed)
            throw new SqlException(SqlState.ActiveTransaction, "SET TRANSACTION SNAPSHOT must be called before any query");
        if (transaction.Status == TransactionStatus.Idle || transaction.Level < SqlIsolationLevel.RepeatableRead)
        {
            throw new SqlException(
                SqlState.FeatureNotSupported, "a snapshot-importing transaction must have isolation level SERIALIZABLE or REPEATABLE READ");
        }

        if (id.Split('-') is not [var process, var moment, [char kind]]
            || !int.TryParse(process, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out int processId)
            || !ulong.TryParse(moment, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out ulong at)
            || (await session.Engine.Clients.RunAsync(new ClientRequest(processId, IncludesInProcess: true), cancellationToken)
                .ConfigureAwait(false)).Find(client => client.Snapshots?.Contains(id, StringComparer.Ordinal) == true) is not { } exporter)
        {
            throw new SqlException(SqlState.InvalidParameterValue, $"invalid snapshot identifier: \"{id}\"");
        }

        string? refusal = exporter.DatabaseId != session.Engine.Database ? "cannot import a snapshot from a different database"
            : transaction.Level != SqlIsolationLevel.Serializable ? null
            : kind == Plain ? "a serializable transaction cannot import a snapshot from a non-serializable transaction"
            : kind == SerializableReadOnly && !transaction.IsReadOnly
                ? "a non-read-only serializable transaction cannot import a snapshot from a read-only transaction" : null;
        if (refusal is not null)
            throw new SqlException(SqlState.FeatureNotSupported, refusal);
        await UseAsync(session, new Timestamp(at), cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Makes the open transaction, which must be unused, read at a timestamp whose versions are being kept.</summary>
    public static async ValueTask UseAsync(SqlSession session, Timestamp at, CancellationToken cancellationToken)
    {
        // The transaction counts as having begun with the snapshot, so that its commit knows how old its reads are (R18).
        StoreClient client = session.Engine.Client;
        TimeProvider time = client.Context.TimeProvider;
        TimeSpan age = (await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false)).Time - at.Time;
        long begun = time.GetTimestamp() - (long)(age.TotalSeconds * time.TimestampFrequency);
        session.Transaction.UseSnapshot(client.BeginAt(at, SettingsView.Transactions, begun));
    }
}
