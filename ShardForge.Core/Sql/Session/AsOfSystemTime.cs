using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Runs AS OF SYSTEM TIME (time travel): a query or transaction reads the rows and the catalog as of an earlier time.</summary>
/// <remarks>Only superusers may do this, because the old catalog would otherwise bring back privileges that have been revoked.</remarks>
internal static class AsOfSystemTime
{
    public static async ValueTask<StatementResult> RunAsync(SqlSession session, ScriptRun script, int index, string moment)
    {
        Statement statement = script.Text.Statements[index].Statement;
        SessionTransaction transaction = session.Transaction;
        if (statement is SetTransaction && transaction.Status == TransactionStatus.Idle)
            throw new SqlException(SqlState.NoActiveTransaction, "SET TRANSACTION can only be used in transaction blocks");
        bool isAlone = (transaction.Status == TransactionStatus.Idle || transaction.IsImplicit) && script.Text.Statements.Count == 1;
        if (transaction.IsUsed || (statement is Query && !isAlone))
            throw NotAlone();

        ClientTransaction past = await BeginAsync(session, moment, script.Cancellation).ConfigureAwait(false);
        if (statement is not SetTransaction)
            transaction.Begin(modes: null, isImplicit: statement is Query);
        transaction.ReadPast(past, isOfQuery: statement is Query);
        return statement is Query ? await session.RunInTransactionAsync(script, index).ConfigureAwait(false)
            : SessionStatements.Done(statement is SetTransaction ? "SET" : "BEGIN");
    }

    public static SqlException NotAlone() => new(SqlState.ActiveTransaction,
        "AS OF SYSTEM TIME must be in a query that runs alone, or be set before the first query of a transaction");

    /// <summary>Begins a historical transaction. <paramref name="moment"/> is a timestamp, or a negative interval from now.</summary>
    private static async ValueTask<ClientTransaction> BeginAsync(SqlSession session, string moment, CancellationToken cancellationToken)
    {
        StoreClient client = session.Engine.Client;
        (CatalogImage catalog, DateTimeOffset now) = await client.RunInTransactionAsync(
            async (present, cancellation) =>
                (await session.Engine.Catalogs.ReadAsync(new TransactionStore(present, client), cancellation).ConfigureAwait(false),
                    present.Start.Time),
            options: null, cancellationToken).ConfigureAwait(false);
        EvaluationContext context = session.CreateContext(catalog);
        if (context.Server!.User is not { IsSuperuser: true })
            throw new SqlException(SqlState.InsufficientPrivilege, "must be superuser to read AS OF SYSTEM TIME");
        double microseconds = moment.StartsWith('-')
            ? (double)Types.Times.IntervalMath.ToMicroseconds(SqlTypes.Interval.Format.Parse(moment, context).Interval)
            : (double)SqlTypes.TimestampTz.Format.Parse(moment, context).Integer - Timestamps.ToMicroseconds(now);
        try
        {
            TransactionOptions options = SettingsView.Transactions with { At = now.AddMicroseconds(microseconds) };
            return await client.BeginTransactionAsync(options, cancellationToken).ConfigureAwait(false);
        }
        catch (ArgumentOutOfRangeException error)
        {
            throw new SqlException(SqlState.InvalidParameterValue, $"AS OF SYSTEM TIME '{moment}' is in the future or before 1970",
                innerException: error);
        }
    }
}
