using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Runs ALTER DATABASE … COLOCATION, which moves a database to another home while its clients write (R121). Used once.</summary>
/// <remarks><code>
/// store the new home ─► rewrite a table ─► … ─► move a sequence ─► …          each step is a transaction in a session of that database
/// </code>
/// One transaction would keep the writers of the first table waiting until the last was copied. A database works with its tables in any
/// homes, so an error or a crash leaves nothing to repair, and the same statement continues with what has not moved.
/// </remarks>
internal sealed class DatabaseMove(SqlSession session, DdlContext context)
{
    public static bool IsAskedBy(Statement statement) =>
        statement is AlterDatabase { IsStep: false } alter && alter.Options.Any(Colocation.IsOption);

    /// <summary>Moves a database to a narrower home for the cluster itself (R281), or continues such a move.</summary>
    /// <remarks>It gives up rather than keep the database's writers waiting behind it for a lock.</remarks>
    public static async Task NarrowAsync(SqlEngine engine, string name, SlotRange from, SlotRange to, CancellationToken cancellationToken)
    {
        using SqlSession mover = new(engine);
        await RunAsync(mover, SqlParser.Parse("SET lock_timeout = '1s'")[0], cancellationToken).ConfigureAwait(false);

        // The steps are nobody's DDL. An event trigger that forbids DDL or rewrites would fail each attempt, for ever.
        await RunAsync(mover, SqlParser.Parse("SET session_replication_role = replica")[0], cancellationToken).ConfigureAwait(false);
        await RunAsync(mover, StepTo(to), cancellationToken).ConfigureAwait(false);
        await MoveContentsAsync(mover, cancellationToken).ConfigureAwait(false);

        // A rewrite loses the statistics, and nobody who could gather them knows of this one.
        await RunAsync(mover, SqlParser.Parse("ANALYZE")[0], cancellationToken).ConfigureAwait(false);
        await RunAsync(mover, StepTo(null), cancellationToken).ConfigureAwait(false);

        ParsedStatement StepTo(SlotRange? home) =>
            new(new AlterDatabase(0, name, []) { IsStep = true, Narrowing = (from, home) }, $"ALTER DATABASE {Identifiers.Quote(name)}");
    }

    public async Task RunAsync(ParsedStatement parsed)
    {
        AlterDatabase alter = (AlterDatabase)parsed.Statement;
        SqlEngine engine = session.Engine.For(Check(alter));
        using (SqlSession owner = new(engine))
        {
            (owner.Settings.Current, owner.Audit.Outer) = (session.Settings.Current, session.Audit);
            await RunAsync(owner, parsed with { Statement = alter with { IsStep = true } }, context.Cancellation).ConfigureAwait(false);
        }

        // The owner of a database need not own its tables, so the administrator moves them.
        using SqlSession mover = new(engine);
        mover.Audit.Outer = session.Audit;
        await RunAsync(mover, SqlParser.Parse($"SET lock_timeout = '{session.Settings.Get("lock_timeout")}'")[0], context.Cancellation)
            .ConfigureAwait(false);
        await MoveContentsAsync(mover, context.Cancellation).ConfigureAwait(false);
    }

    private static async Task MoveContentsAsync(SqlSession mover, CancellationToken cancellationToken)
    {
        SqlEngine engine = mover.Engine;

        // An object that is renamed before its step is found again in the next round.
        while (StepsFor(await engine.Catalogs.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false), engine.Homes)
            .ToArray() is [_, ..] steps)
        {
            foreach (ParsedStatement step in steps)
                await RunAsync(mover, step, cancellationToken).ConfigureAwait(false);
        }
    }

    private DatabaseEntry Check(AlterDatabase alter)
    {
        _ = new DatabaseOptions(alter.Options, isNew: false).Colocation;
        if (alter.Options.Count > 1)
            throw new SqlException(SqlState.FeatureNotSupported, "option \"colocation\" cannot be specified with other options");

        // The steps would wait for the locks of this transaction, which waits for them.
        if (session.Transaction is { Status: not TransactionStatus.Idle, IsImplicit: false } || context.Evaluation.Frame is not null
            || session.TableLocks.Shared.Held.Count > 0)
        {
            throw new SqlException(SqlState.ActiveTransaction, "ALTER DATABASE COLOCATION cannot run inside a transaction block");
        }

        ServerView server = context.Evaluation.Server!;
        DatabaseEntry database = server.FindDatabase(alter.Name) ?? throw DatabaseImage.Missing(alter.Name);
        if (!context.Catalog.Security.Owns(server.User, database.Id.Oid))
            throw AccessErrors.Denied($"must be owner of database {alter.Name}");

        // A copy of such a database does not look for sessions that change it.
        return database.AllowsConnections ? database
            : throw new SqlException(SqlState.NotInRequiredState, $"database \"{alter.Name}\" must accept connections while it is moved");
    }

    private static IEnumerable<ParsedStatement> StepsFor(CatalogImage catalog, Homes homes)
    {
        // A table's placement may follow that of its parent, which is usually the older one.
        foreach (Table table in catalog.Tables.Where(static each => !SchemaNames.IsTemporary(each.Schema)).OrderBy(static each => each.Id))
        {
            if (!TableChange.IsRelocated(table, Colocation.Arrange(table, catalog, homes, catalog.GetTable)))
                continue;
            string action = table.Colocation is { } own ? $"SET (colocation = {own})" : "RESET (colocation)";
            yield return SqlParser.Parse($"ALTER TABLE IF EXISTS {Quote(table.Schema, table.Name)} {action}")[0];
        }

        Slot slot = Homes.SystemSlotOf(homes.ForTable(catalog));
        foreach (Sequence sequence in catalog.Sequences.Where(static each => !SchemaNames.IsTemporary(each.Schema)))
        {
            if (SequenceState.SlotOf(sequence.StateId) == slot)
                continue;
            AlterSequence move = new(0, new ObjectName(0, sequence.Schema, sequence.Name), IfExists: true, []) { MovesHome = true };
            yield return new ParsedStatement(move, $"ALTER SEQUENCE {Quote(sequence.Schema, sequence.Name)}");
        }

        static string Quote(string schema, string name) => $"{Identifiers.Quote(schema)}.{Identifiers.Quote(name)}";
    }

    private static async Task RunAsync(SqlSession inner, ParsedStatement step, CancellationToken cancellationToken)
    {
        using ScriptRun script = new(inner, new PreparedText([step], parameterNames: null), [], cancellationToken);
        while (await script.NextAsync().ConfigureAwait(false) is not null)
        {
            // The statement has no rows.
        }
    }
}
