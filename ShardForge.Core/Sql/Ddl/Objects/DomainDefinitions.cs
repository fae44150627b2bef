using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE DOMAIN and ALTER DOMAIN.</summary>
internal sealed class DomainDefinitions(DdlContext context)
{
    public void Create(UserType domain, ColumnDefinition value)
    {
        SqlType parent = Authorization.CheckType(context.Evaluation, context.CreatePlan().Types.Resolve(value.Type));
        if (parent.IsPseudo || parent == SqlTypes.Unknown)
            throw new SqlException(SqlState.DatatypeMismatch, $"\"{parent}\" is not a valid base type for a domain");
        parent = context.Collate(parent, value.Collation);
        context.Change.RequireStorable(domain.Name, parent);
        if (value.Constraints.OfType<NullConstraint>().DistinctBy(static each => each.IsNullable).Count() > 1
            || value.Constraints.OfType<DefaultConstraint>().Count() > 1)
            throw new SqlException(SqlState.SyntaxError, "conflicting NULL/NOT NULL constraints or multiple default expressions");
        TypePart part = new("", parent.Oid, TypeModifier.Encode(parent, value.Type), parent.OwnCollation);
        context.Change.Put(value.Constraints.Aggregate(domain with { Parts = [part], Default = parent.Definition?.Default }, Add));
    }

    private SqlType ParentOf(UserType domain) => context.Catalog.Types.Get(domain.Parts[0].Type);

    private SqlType BaseOf(UserType domain) => ParentOf(domain).Base;

    private UserType Add(UserType domain, Constraint constraint) => constraint switch
    {
        NullConstraint nullable => domain with { IsNotNull = !nullable.IsNullable },
        DefaultConstraint @default => WithDefault(domain, @default.Value),
        CheckConstraint check => WithCheck(domain, check),
        _ => throw new SqlException(SqlState.SyntaxError, "only CHECK, NOT NULL and DEFAULT are possible for domains", constraint.Position),
    };

    private UserType WithDefault(UserType domain, Expression? value)
    {
        if (value is null)
            return domain with { Default = null };
        PlanContext plan = context.CreatePlan();
        plan.Types.Assign(plan.Expressions.Bind(value, new Scope(outer: null)), BaseOf(domain), TypeModifier.None, value.Position);
        return domain with { Default = context.Write(value, [], BaseOf(domain)) };
    }

    private UserType WithCheck(UserType domain, CheckConstraint check)
    {
        string name = check.Name
            ?? context.ChooseName(domain.Schema, [domain.Name, "check"], domain.Checks.Select(static each => each.Name));
        RequireFree(domain, name);
        string condition = context.Write(check.Condition, [new Column { Id = 1, Name = "value", Type = BaseOf(domain) }]);
        DomainBinder.BindCondition(context.CreatePlan(), condition, BaseOf(domain));
        return domain with { Checks = [.. domain.Checks, new DomainCheck(context.Change.TakeId(), name, condition, !check.IsNotValid)] };
    }

    public async ValueTask AlterAsync(UserType domain, AlterAction action)
    {
        if (action is RenameConstraint { NewName: var newName })
            RequireFree(domain, newName);
        UserType changed = action switch
        {
            SetColumnDefault set => WithDefault(domain, set.Value),
            SetColumnNullable set => domain with { IsNotNull = !set.IsNullable },
            AddConstraint add => Add(domain, add.Constraint),
            DropConstraint drop => Replace(domain, drop.Constraint, drop.IfExists, static _ => null),
            RenameConstraint rename => Replace(domain, rename.Constraint, ifExists: false, check => check with { Name = rename.NewName }),
            ValidateConstraint validate =>
                Replace(domain, validate.Constraint, ifExists: false, static check => check with { IsValidated = true }),
            _ => throw SqlException.NotSupported($"ALTER DOMAIN with {action.GetType().Name}", action.Position),
        };
        if (changed.IsNotNull && !domain.IsNotNull)
            await ValidateAsync(domain, "(value IS DISTINCT FROM NULL)", SqlState.NotNullViolation, "null values")
                .ConfigureAwait(false);
        if (changed.Checks.FirstOrDefault(check =>
            check.IsValidated && !domain.Checks.Any(old => old.Id == check.Id && old.IsValidated)) is { } added)
            await ValidateAsync(domain, added.Condition, SqlState.CheckViolation, "values that violate the new constraint")
                .ConfigureAwait(false);
        context.Change.Put(changed);
        context.Change.Finish();
        if (changed.Checks.Count > domain.Checks.Count || (changed.IsNotNull && !domain.IsNotNull))
            await new DomainDefinitions(await context.ReloadAsync().ConfigureAwait(false)).VerifyIndexesAsync(domain).ConfigureAwait(false);
    }

    /// <summary>A row's index keys are computed again when it is deleted, so a new constraint must not make that fail.</summary>
    private async ValueTask VerifyIndexesAsync(UserType domain)
    {
        foreach (Table table in FindTables(domain))
        {
            IndexLayout[] indexes = [.. table.Indexes.Where(static each => each.IsComputed).Select(table.Storage.LayoutOf)
                .Where(static index => index.Expressions.Append(index.Condition).Any(static each => each is { MayCheckDomains: true }))];
            if (indexes.Length > 0)
                await CheckRowsAsync(table, row => Array.ForEach(indexes, index => ComputeKeys(index, row))).ConfigureAwait(false);
        }

        context.Change.Finish();
    }

    private static void ComputeKeys(IndexLayout index, SqlValue[] row)
    {
        try
        {
            if (index.Includes(row))
                Array.ForEach(index.Expressions, key => key?.Evaluate(row));
        }
        catch (SqlException error) when (error.SqlState is SqlState.CheckViolation or SqlState.NotNullViolation)
        {
            throw SqlException.NotSupported($"A domain constraint that an expression of index {index.Index.Name} violates");
        }
    }

    private IEnumerable<Table> FindTables(UserType domain) =>
        TextUsers.Reaching(context.Catalog, domain.Id, domain.Name).Select(context.Catalog.FindTable).OfType<Table>();

    private UserType Replace(UserType domain, string name, bool ifExists, Func<DomainCheck, DomainCheck?> change)
    {
        if (!domain.Checks.Any(check => check.Name == name))
            context.Skip(new SqlException(SqlState.UndefinedObject, $"constraint \"{name}\" of domain \"{domain.Name}\" does not exist"),
                ifExists);
        return domain with
        {
            Checks =
            [.. domain.Checks.Select(check => check.Name == name ? change(check) : check).OfType<DomainCheck>()]
        };
    }

    private static void RequireFree(UserType domain, string name)
    {
        if (domain.Checks.Any(check => check.Name == name))
            throw new SqlException(SqlState.DuplicateObject, $"constraint \"{name}\" for domain \"{domain.Name}\" already exists");
    }

    /// <summary>
    /// Validates all columns of the domain against a condition. The commit fails if a row was written meanwhile, and each table's new epoch
    /// fails writers that do not know the condition.
    /// </summary>
    private async ValueTask ValidateAsync(UserType domain, string condition, string state, string fault)
    {
        BoundExpression bound = DomainBinder.BindCondition(context.CreatePlan(), condition, ParentOf(domain));
        StatementRun run = StatementRun.For(context.Evaluation);
        foreach (Table table in FindTables(domain))
        {
            (int Index, Column Item)[] columns = [.. table.Columns.Index().Where(each => each.Item.DeclaredType.Contains(domain.Oid))];
            if (columns.Length == 0)
                continue;
            if (columns.Any(each => each.Item.Type != BaseOf(domain)))
                throw new SqlException(SqlState.FeatureNotSupported,
                    $"cannot alter type \"{domain.Name}\" because table \"{table.Name}\" uses it");
            await CheckRowsAsync(table, row =>
            {
                if (Array.Find(columns, each => bound.Evaluate([row[each.Index]], run) is { IsNull: false, Boolean: false })
                    .Item is { Name: var column })
                {
                    string message = $"column \"{column}\" of table \"{table.Name}\" contains {fault}";
                    throw new SqlException(state, message) { SchemaName = table.Schema, TableName = table.Name, ColumnName = column };
                }
            }).ConfigureAwait(false);
        }
    }

    private async ValueTask CheckRowsAsync(Table table, Action<SqlValue[]> check)
    {
        await context.Locks.KeepWritersOutAsync(table).ConfigureAwait(false);
        PlacedRange range = RowSnapshot.RowsOf(table);
        await foreach ((byte[] key, byte[] value) in context.Store.ScanAsync(range, new ScanOptions(), context.Cancellation)
            .ConfigureAwait(false))
            check(await new LargeValueReader(context.Store, context.Cancellation).ReadAsync(table, key, value).ConfigureAwait(false));
        Table changed = table with { Epoch = context.Store.NextRowId() };
        context.Change.Replace(table, changed);
    }
}
