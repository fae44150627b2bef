using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Partitions;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Ddl.Security;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl;

/// <summary>Runs a DDL statement (CREATE, ALTER, DROP and the like) inside the session's transaction.</summary>
internal sealed class DdlRunner(DdlContext context)
{
    public static bool CanRun(Statement statement) =>
        statement is CreateTable or CreateTableAs or CreateSchema or CreateSequence or CreateIndex or CreateView
        or AlterSequence or Alter or Drop or Truncate or Reindex or ClusterTable or DropAbsent or StatisticsStatement
        or UpdateCatalog || SecurityRunner.CanRun(statement) || ObjectRunner.CanRun(statement);

    /// <returns>The command tag for the client.</returns>
    public async ValueTask<string> RunAsync(Statement statement)
    {
        context.Command = statement switch
        {
            CreateIndex { IsConcurrent: true } => "CREATE INDEX CONCURRENTLY",
            CreateIndex => "CREATE INDEX",
            Drop { IsConcurrent: true } => "DROP INDEX CONCURRENTLY",
            Reindex { IsConcurrent: true } => "REINDEX CONCURRENTLY",
            Reindex { RewritesRows: true } => "VACUUM FULL",
            Reindex => "REINDEX",
            Truncate => "TRUNCATE",
            Alter { Actions: [DetachPartition { IsConcurrent: true }] } => "ALTER TABLE ... DETACH CONCURRENTLY",
            _ => "ALTER TABLE",
        };
        if (context.Command.EndsWith("CONCURRENTLY", StringComparison.Ordinal)
            && context.Schema.Session.Transaction is { Status: not TransactionStatus.Idle, IsImplicit: false })
            throw new SqlException(SqlState.ActiveTransaction, $"{context.Command} cannot run inside a transaction block");
        context.OnlyValidates = statement is Alter checks && checks.Actions.All(static action => action is ValidateConstraint);
        string tag = await ChangeAsync(statement).ConfigureAwait(false);
        new SequenceRunner(context).ReleaseDropped(statement is Drop { IsCascade: true }
            || (statement is Alter alter && alter.Actions.Any(static action => action is DropColumn { IsCascade: true })));
        await context.CompleteAsync().ConfigureAwait(false);
        return tag;
    }

    private async ValueTask<string> ChangeAsync(Statement statement)
    {
        if (SkipMissing(statement) is { } skipped)
            return skipped;
        if (statement is CreateSchema { Name: null } ofRole)
            statement = ofRole with { Name = context.Evaluation.Server!.GetRole(ofRole.Owner!).Name };

        // As in PostgreSQL, ALTER TABLE also works on views.
        if (statement is Alter { Kind: ObjectKind.Table } ofView && context.CreatePlan().FindView(ofView.Name) is not null)
        {
            await ChangeAsync(ofView with { Kind = ObjectKind.View }).ConfigureAwait(false);
            return "ALTER TABLE";
        }

        if (statement is RowRuleStatement rule)
            return await new RowRuleRunner(context).RunAsync(rule).ConfigureAwait(false);
        if (statement is StatisticsStatement ofStatistics)
            return await new StatisticsRunner(context).RunAsync(ofStatistics).ConfigureAwait(false);
        if (statement is DropAbsent absent)
            return Skip(absent);
        if (statement is ClusterTable cluster)
        {
            await new SettingAlterations(context).RunAsync(cluster).ConfigureAwait(false);
            return "CLUSTER";
        }

        // A new owner comes last among several actions, because the others need the privileges of the old one.
        if (statement is Alter { Actions.Count: > 1 } several && several.Actions.OfType<SetOwner>().LastOrDefault() is { } owner)
        {
            AlterAction[] others = [.. several.Actions.Where(static action => action is not SetOwner)];
            if (others.Length > 0)
                await RunAsync(several with { Actions = others }).ConfigureAwait(false);
            return await new DdlRunner(await context.ReloadAsync().ConfigureAwait(false)).RunAsync(several with { Actions = [owner] })
                .ConfigureAwait(false);
        }

        bool isMaterialized = statement is Alter { Kind: ObjectKind.MaterializedView };
        if (ObjectRunner.CanRun(statement) || (statement is Drop needed && ObjectDrops.IsNeeded(needed, context)))
            return await new ObjectRunner(context).RunAsync(statement).ConfigureAwait(false);
        statement = new MaterializedViews(context).Translate(statement);
        new DdlPrivileges(context).Check(statement);
        if (SecurityRunner.CanRun(statement))
            return await new SecurityRunner(context).RunAsync(statement).ConfigureAwait(false);
        PartitionRunner partitions = new(context);
        if (await partitions.TryRunAsync(statement).ConfigureAwait(false) is { } ofPartitions)
            return ofPartitions;
        switch (partitions.Expand(statement))
        {
            case CreateTable create:
                await CreateAsync(create).ConfigureAwait(false);
                return "CREATE TABLE";
            case CreateSchema create:
                Create(create);
                return "CREATE SCHEMA";
            case CreateSequence create:
                Create(create);
                return "CREATE SEQUENCE";
            case CreateIndex create:
                await new IndexBuilder(context).CreateAsync(create).ConfigureAwait(false);
                return "CREATE INDEX";
            case Reindex reindex:
                await new ReindexRunner(context).RunAsync(reindex).ConfigureAwait(false);
                return "REINDEX";
            case CreateView create:
                new ViewBuilder(context).Create(create);
                return "CREATE VIEW";
            case AlterSequence alter:
                await new SequenceRunner(context).AlterAsync(alter).ConfigureAwait(false);
                return "ALTER SEQUENCE";
            case Alter { Kind: not ObjectKind.Table } alter:
                new RenameRunner(context).Run(alter);
                return $"ALTER {alter.Kind.ToString().ToUpperInvariant()}";
            case Alter alter:
                await new AlterRunner(context).RunAsync(alter).ConfigureAwait(false);
                return isMaterialized ? "ALTER MATERIALIZED VIEW" : "ALTER TABLE";
            case Truncate truncate:
                await new TruncateRunner(context).RunAsync(truncate).ConfigureAwait(false);
                return "TRUNCATE TABLE";
            case Drop { Kind: ObjectKind.Index } drop
                when await new ObjectDrops(context).DropUsersOfIndexesAsync(drop).ConfigureAwait(false):
                await context.RunStepAsync(statement).ConfigureAwait(false);
                return "DROP INDEX";
            case Drop drop:
                new DropRunner(context).Run(drop);
                return $"DROP {drop.Kind.ToString().ToUpperInvariant()}";
            default:
                throw SqlException.NotSupported(statement.GetType().Name, statement.Position);
        }
    }

    /// <returns>The command tag of an ALTER … IF EXISTS whose relation does not exist, and otherwise null.</returns>
    private string? SkipMissing(Statement statement)
    {
        (ObjectKind kind, ObjectName? name) = statement switch
        {
            Alter { IfExists: true } alter => (alter.Kind, alter.Name),
            AlterSequence { IfExists: true } alter => (ObjectKind.Sequence, alter.Name),
            _ => default,
        };
        if (name is null
            || kind is not (ObjectKind.Table or ObjectKind.Index or ObjectKind.View or ObjectKind.MaterializedView or ObjectKind.Sequence)
            || context.Finder.Find(ObjectKind.Table, name) is not null)
        {
            return null;
        }

        Authorization.CheckQualifier(context.CreatePlan(), name.Schema);
        context.Notice($"relation \"{name.Name}\" does not exist, skipping");
        return $"ALTER {NamedObject.WordOf(kind).ToUpperInvariant()}";
    }

    private string Skip(DropAbsent drop)
    {
        foreach (ObjectName name in drop.Names)
        {
            if (drop.Kind == "foreign table"
                && (context.CreatePlan().FindTable(name)?.Id ?? context.CreatePlan().FindView(name)?.Id) is not null)
                throw new SqlException(SqlState.WrongObjectType, $"\"{name.Name}\" is not a foreign table");
            context.Notice($"{drop.Kind} \"{name.Name}\" does not exist, skipping");
        }

        return $"DROP {drop.Kind.ToUpperInvariant()}";
    }

    private async ValueTask CreateAsync(CreateTable create)
    {
        string schema = context.SchemaOf(create.Name);

        if (context.Catalog.IsTaken(schema, create.Name.Name))
        {
            SqlException taken = new SqlException(SqlState.DuplicateTable, $"relation \"{create.Name.Name}\" already exists");
            context.Skip(taken, create.IfNotExists);
            return;
        }

        if (create.Persistence == TablePersistence.Unlogged && SchemaNames.IsTemporary(schema))
            throw new SqlException(SqlState.InvalidTableDefinition, "only temporary relations may be created in temporary schemas");
        TableBuilder builder = new(context, schema, create.Name.Name, context.Change.TakeId())
        {
            IsUnlogged = create.Persistence == TablePersistence.Unlogged,
        };
        Table table = builder.Build(SelfReferences.TakeOut(create, out AlterAction[] later));
        foreach (TableIndex index in table.Indexes)
        {
            if (!index.IsHidden && context.Catalog.IsTaken(schema, index.Name))
                throw new SqlException(SqlState.DuplicateTable, $"relation \"{index.Name}\" already exists");
        }

        if (create.PartitionBy is not null)
            table = await new PartitionRunner(context).AddKeyAsync(table, create).ConfigureAwait(false);
        context.Change.Replace(null, table);
        builder.WriteComments();
        ForeignKeyBuilder references = new(context);
        foreach (long target in table.ForeignKeys.Select(static key => key.ReferencedTable).Where(target => target != table.Id).Distinct())
            references.StartNewEpochOf(target);
        context.Change.Finish();
        if (later.Length > 0)
        {
            await context.RunStepAsync(new Alter(0, ObjectKind.Table, create.Name with { Schema = schema }, IfExists: false, later))
                .ConfigureAwait(false);
        }
    }

    private void Create(CreateSchema create)
    {
        string name = create.Name!;
        if (context.Catalog.HasSchema(name))
        {
            SqlException taken = new SqlException(SqlState.DuplicateSchema, $"schema \"{name}\" already exists");
            context.Skip(taken, create.IfNotExists);
            return;
        }

        if (name.StartsWith("pg_", StringComparison.Ordinal))
        {
            throw new SqlException(SqlState.ReservedName,
                $"unacceptable schema name \"{name}\"")
            { Detail = "The prefix \"pg_\" is reserved for system schemas." };
        }

        context.Change.PutSchema(name, create.Owner is null ? null : context.Evaluation.Server!.GetRole(create.Owner));
        context.Change.Finish();
    }

    private void Create(CreateSequence create)
    {
        string schema = context.SchemaOf(create.Name);
        if (context.Catalog.IsTaken(schema, create.Name.Name))
        {
            SqlException taken = new SqlException(SqlState.DuplicateTable, $"relation \"{create.Name.Name}\" already exists");
            context.Skip(taken, create.IfNotExists);
            return;
        }

        new SequenceRunner(context).Create(schema, create);
        context.Change.Finish();
    }
}
