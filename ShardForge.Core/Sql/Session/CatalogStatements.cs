using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Cursors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Runs the session statements that need the catalog: PREPARE, DECLARE, CHECKPOINT and LOCK TABLE.</summary>
internal sealed class CatalogStatements(SqlSession session, ScriptRun script, TransactionStore store, CatalogImage catalog,
    EvaluationContext evaluation)
{
    public static bool CanRun(Statement statement) => statement is Prepare or DeclareCursor or Checkpoint or LockTable;

    public async ValueTask<StatementResult> RunAsync(ParsedStatement parsed, CancellationToken cancellationToken)
    {
        switch (parsed.Statement)
        {
            case Prepare prepare:
                session.Prepared.Add(prepare, parsed.Text, catalog, evaluation);
                return SessionStatements.Done("PREPARE");
            case DeclareCursor declare:
                await DeclareAsync(declare, parsed.Text, cancellationToken).ConfigureAwait(false);
                return SessionStatements.Done("DECLARE CURSOR");
            case Checkpoint:
                // Every commit is durable already, whatever synchronous_commit says.
                Role user = evaluation.Server!.User;
                return user.IsSuperuser
                    || (catalog.Security.Find("pg_checkpoint") is { } role && catalog.Security.HasPrivilegesOf(user, role.Oid))
                    ? SessionStatements.Done("CHECKPOINT") : throw AccessErrors.Denied("permission denied to execute CHECKPOINT command");
            default:
                await LockAsync((LockTable)parsed.Statement, cancellationToken).ConfigureAwait(false);
                return SessionStatements.Done("LOCK TABLE");
        }
    }

    // ---- cursors

    private async ValueTask DeclareAsync(DeclareCursor declare, string text, CancellationToken cancellationToken)
    {
        session.Cursors.CheckNew(declare);
        await session.Cursors.DisposeEndedAsync().ConfigureAwait(false);
        ParameterTable parameters = new([.. script.Parameters.Select(static parameter => parameter.Type)], script.Text.ParameterNames);
        PlanContext planning = new(catalog, evaluation, parameters) { CursorQuery = declare.Query };
        StatementPlan plan = StatementPlan.CreateToRun(declare.Query, planning);
        await store.LockTablesAsync(plan, cancellationToken).ConfigureAwait(false);

        // The cursor keeps seeing the rows as of now, and locks each row only when it is fetched.
        IRowStore? frozen = declare.IsHeld ? null : store.Freeze();
        CursorSource source = new(plan, stop =>
        {
            StatementRun run = session.CreateRun(plan, script, store, evaluation, stop);
            return frozen is null ? run : run.With(frozen);
        });
        try
        {
            if (frozen is null)
                await source.HoldAsync(cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            await source.DisposeAsync().ConfigureAwait(false);
            throw;
        }

        int hiddenCount = Cursor.CountHiddenColumns(planning.CursorTable);
        Cursor cursor = new(ResultRows.Describe(plan)[..^hiddenCount], source, declare.CanScroll)
        {
            Table = planning.CursorTable,
            LocksRows = planning.LocksRows,
            ReadAt = store.ReadAt,
            Relations = Array.ConvertAll(plan.TableLocks, static each => each.Id),
            Name = declare.Name,
            IsHeld = declare.IsHeld,
            IsBinary = declare.IsBinary,
            Source = text,
            DeclaredAt = evaluation.StatementStart,
            Transaction = session.Transaction.Store,
        };
        session.Cursors.Add(cursor);
    }

    // ---- locks

    private async ValueTask LockAsync(LockTable statement, CancellationToken cancellationToken)
    {
        if (session.Transaction.Status == TransactionStatus.Idle)
            throw new SqlException(SqlState.NoActiveTransaction, "LOCK TABLE can only be used in transaction blocks");
        PlanContext plan = new(catalog, evaluation, new ParameterTable([], names: null));
        Privileges enough = Privileges.Update | Privileges.Delete | Privileges.Truncate
            | (statement.Mode is "access share" ? Privileges.Select : Privileges.None)
            | (statement.Mode is "access share" or "row share" or "row exclusive" ? Privileges.Insert : Privileges.None);
        List<(long Id, EvaluationContext User)> relations = [.. statement.Tables.Select(each => (Find(plan, each.Name), evaluation))];
        List<RelationEntry> found = FindRelations(relations, enough);
        HashSet<long> withDescendants =
        [
            .. statement.Tables.Where(static each => !each.IsOnly).Select(each => Find(plan, each.Name)),
            .. found.Where(static each => each.Table is null).SelectMany(static each => each.View?.Sources ?? []),
        ];
        foreach (RelationEntry relation in found.SelectMany(each =>
            each.Table is { } whole && (whole.IsPartitioned || whole.HasHadHeirs) && withDescendants.Contains(whole.Id)
                ? catalog.FamilyOf(whole).Select(table => catalog.Objects.GetRelation(table.Id)) : [each]))
        {
            TableLock wanted = new(relation.Table?.Id ?? relation.View!.Id, TableLockModes.Parse(statement.Mode));
            if (!await store.Tables!.TakeAsync(wanted, waits: !statement.IsNoWait, cancellationToken).ConfigureAwait(false))
                throw new SqlException(SqlState.LockNotAvailable, $"could not obtain lock on relation \"{relation.Name}\"");
            if (relation.Table is { } table)
                await store.Tables.NoteLockedAsync(table, cancellationToken).ConfigureAwait(false);
        }
    }

    private long Find(PlanContext plan, ObjectName name)
    {
        View? view = plan.FindView(name);
        Table? table = view is null ? plan.GetTable(name) : null;
        Authorization.CheckSchema(evaluation, view?.Schema ?? table!.Schema, Privileges.Usage);
        return view?.Id ?? table!.Id;
    }

    /// <summary>
    /// Expands views into the relations that they read, and checks privileges. A view's owner needs the privilege on those relations,
    /// unless the view is <c>security_invoker</c>.
    /// </summary>
    private List<RelationEntry> FindRelations(List<(long Id, EvaluationContext User)> relations, Privileges enough)
    {
        List<RelationEntry> found = [];
        for (int i = 0; i < relations.Count; i++)
        {
            (long id, EvaluationContext user) = relations[i];
            Authorization.Check(user, id, enough);
            RelationEntry relation = catalog.Objects.GetRelation(id);
            if (relation is { Table: null, View: { } view })
            {
                EvaluationContext reader = view.Has("security_invoker") ? evaluation
                    : evaluation.As(catalog.Security.GetOwner(relation.Oid));
                relations.AddRange([.. view.Sources.Where(source => !relations.Exists(
                    known => known.Id == source && known.User.Server!.User.Oid == reader.Server!.User.Oid))
                    .Select(source => (source, reader))]);
            }

            found.Add(relation);
        }

        return found;
    }
}
