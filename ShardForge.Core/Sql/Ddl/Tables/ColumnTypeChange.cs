using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Runs ALTER COLUMN … TYPE. The table is rewritten, unless the stored values are already valid in the new type.</summary>
internal sealed class ColumnTypeChange(DdlContext context, TableChange change)
{
    /// <summary>
    /// Applies all type changes of one statement together: each USING reads the old row, and CHECK constraints see all new types.
    /// </summary>
    public async ValueTask<Table> RunAsync(Table table, IReadOnlyList<SetColumnType> sets)
    {
        PlanContext plan = context.CreatePlan();
        ScopeTable names = new(table.Name, [.. table.Columns.Select(
            each => new ScopeColumn(plan.Layout, each.Name, each.DeclaredType, each.Modifier) { IsHidden = each.IsHidden })]);
        Scope scope = new(outer: null) { Tables = { names } };
        VirtualColumns.Bind(plan, table, names);
        Column[] columns = [.. table.Columns];
        Dictionary<int, BoundExpression> values = [];
        bool keepsRows = true, rewritesInPostgres = false;
        foreach (SetColumnType set in sets)
        {
            int ordinal = AlterRunner.Find(table, set.Column, set.Position);
            Column column = table.Columns[ordinal];
            if (values.ContainsKey(ordinal))
                throw new SqlException(SqlState.FeatureNotSupported, $"cannot alter type of column \"{column.Name}\" twice");
            SqlType type = context.Collate(plan.Types.Resolve(set.Type), set.Collation);
            Column changed = column with
            {
                Type = type,
                Modifier = TypeModifier.Encode(type, set.Type),
                Dimensions = set.Type.ArrayDimensions,
            };
            BoundExpression value = plan.Expressions.Bind(set.Using ?? new ColumnReference(set.Position, [column.Name]), scope);
            DdlContext.RequireNoParameters(plan);
            if (scope.Subqueries.Exists(static step => step.Arguments is null))
                throw new SqlException(SqlState.FeatureNotSupported, "cannot use subquery in transform expression", set.Position);
            values[ordinal] = plan.Types.Convert(value, type, changed.Modifier, CastContext.Assignment, set.Position)
                ?? throw CannotCast(column, type, changed.Modifier, set);
            columns[ordinal] =
                ConvertDefault(column, changed) with { Settings = column.Settings with { Storage = null, Compression = null } };
            RequireNoUsers(table, column);
            BoundExpression source =
                value is CastValue cast && (cast.Type, cast.Modifier) == (type, changed.Modifier) ? cast.Operand : value;
            bool keepsValues = source is SlotValue same && same.Slot == names.Columns[ordinal].UsedSlot && IsWider(column, changed);
            rewritesInPostgres |= !keepsValues || WidthOf(column.Type) != WidthOf(changed.Type);
            keepsRows &= keepsValues
                && !table.Indexes.Any(index => index.Expressions.Any(text => ExpressionColumns.Mentions(text, column.Name)));
            keepsRows &= Collation.HaveSameOrder(column.Type.Collation, type.Collation)
                || !table.Indexes.Any(index => index.DependsOn(column));

            // PostgreSQL rewrites the table for a wider integer, and the transaction then sees the newest rows in spite of its snapshot.
            keepsRows &= context.Store.Snapshot.IsZero || WidthOf(column.Type) == WidthOf(changed.Type);
        }

        Table after = KeepTypesInExpressions(table, [.. values.Keys.Where(i => !AreAlike(table.Columns[i].Type, columns[i].Type))]) with
        {
            Columns = columns,
        };
        after = IndexReadiness.With(after, index => rewritesInPostgres || values.Keys.Any(i => index.DependsOn(columns[i])), isReady: true);
        TableBuilder.Verify(context, after);
        foreach (string text in after.Statistics.SelectMany(static each => each.Expressions))
            _ = RowExpression.Bind(after, text, isCondition: false);
        Reference[] references = FindReferences(after, [.. values.Keys.Select(ordinal => columns[ordinal].Id)]);
        if (keepsRows)
            return change.Replace(table, after);

        after = after with
        {
            Columns = [.. after.Columns.Select(static each => each with { Missing = null })],
            Indexes = [.. table.Indexes.Zip(after.Indexes, (old, index) => WithNewSettings(table, old, after, index))],
        };
        PlanNode? calls = scope.Subqueries.Count > 0 ? SubqueryBinder.Apply(new SingleRowNode(), scope) : null;
        StatementRun run = context.CreateRun(plan);

        // The table is being copied, so the functions must not write.
        run = run.With(run.Context with { Frame = new CallFrame(Depth: 0, MayWrite: false) });
        bool isRepeatable = calls is null && !values.Values.Any(VolatilityCheck.IsVolatile);
        string[] converted = [.. values.Keys.Select(ordinal => columns[ordinal].Name)];
        await change.RebuildAsync(table, after, new RowRewrite(ConvertAsync) { IsRepeatable = isRepeatable, Converted = converted })
            .ConfigureAwait(false);
        return await change.RevalidateAsync(table, references).ConfigureAwait(false);

        async ValueTask<SqlValue[]> ConvertAsync(SqlValue[] row, StatementRun _)
        {
            SqlValue[] shown = new SqlValue[run.Width];
            RowConstraints.CopyToSlots(names, row, shown);
            if (calls is not null)
                shown = (await calls.ReadAsync(run, shown).FirstAsync(run.Cancellation).ConfigureAwait(false))[0];
            foreach ((int ordinal, BoundExpression value) in values)
                row[ordinal] = value.Evaluate(shown, run);
            return row;
        }
    }

    // After a change from timestamp to timestamptz, an index may call another overload, which reads the time zone.
    private TableIndex WithNewSettings(Table before, TableIndex old, Table after, TableIndex index) =>
        index.IsComputed
            && (after.Storage.LayoutOf(index).Dependence & ~before.Storage.LayoutOf(old).Dependence) != SettingDependence.None
            ? new IndexBuilder(context).WithSettings(after, index) : index;

    private void RequireNoUsers(Table table, Column column)
    {
        new DependencyGraph(context).RequireNoReaders(NamedObject.Of(context.Catalog.Objects.GetRelation(table.Id)), column.Name);
        if (AlterRunner.GeneratedFrom(table, column.Name).FirstOrDefault() is { } generated)
            throw Dependents.TypeInUse("by a generated column", $"generated column \"{generated.Name}\"", column.Name);
    }

    /// <summary>
    /// Converts the column's default by an assignment cast from the old type. For example, the default <c>'007'</c> of an integer column
    /// becomes the text <c>7</c>.
    /// </summary>
    private Column ConvertDefault(Column column, Column changed)
    {
        if (column.SequenceId is { } id)
        {
            Sequence sequence = context.Change.GetSequence(id);
            if (column.Identity != IdentityKind.None)
                context.Change.Put(SequenceBuilder.Apply(SequenceBuilder.WithType(sequence, changed.Type), [], isNew: false));
            if (column.Identity != IdentityKind.None || WidthOf(changed.Type) > 0)
                return changed;
            StringLiteral name = new(0, $"{Identifiers.Quote(sequence.Schema)}.{Identifiers.Quote(sequence.Name)}");
            changed = changed with { SequenceId = null, Default = $"nextval({ExpressionText.Write(name)}::regclass)" };
        }

        if (changed.Default is not { } text || (column.Type, column.Modifier) == (changed.Type, changed.Modifier))
            return changed;
        Expression written = StoredSpelling.Read(text);
        SqlType type = written is StringLiteral ? column.Type : context.CreatePlan().Expressions.Bind(written, new Scope(outer: null)).Type;
        if (!CastTable.CanCast(type, changed.Type, CastContext.Assignment))
        {
            throw new SqlException(SqlState.DatatypeMismatch,
                $"default for column \"{column.Name}\" cannot be cast automatically to type {changed.DeclaredType}");
        }

        // The fields of an interval type, such as "interval day", decide what '5' means, so the cast keeps them.
        SqlType single = type.Element ?? type;
        return written is not StringLiteral ? changed : changed with
        {
            Default = $"({text})::" + (single == SqlTypes.Interval ? TypeModifier.Format(type, column.Modifier)
                : $"{Identifiers.Quote(single.Schema)}.{Identifiers.Quote(single.Name)}{(type.IsArray ? "[]" : "")}"),
        };
    }

    /// <summary>
    /// Makes the casts and literal types in CHECK constraints and indexes explicit, as PostgreSQL does before it binds them again. For
    /// example, <c>code &gt; '10'</c> on a varchar column stays a text comparison when the column becomes an integer.
    /// </summary>
    private Table KeepTypesInExpressions(Table table, int[] ordinals)
    {
        EvaluationContext neutral = EvaluationContext.Default with { Host = context.Evaluation.Host, SearchPath = [] };
        return table with
        {
            Checks = [.. table.Checks.Select(check => check with { Condition = SpellOut(check.Condition) })],
            Indexes = [.. table.Indexes.Select(index => index.WithExpressions(SpellOut))],
        };

        string SpellOut(string text) => !ordinals.Any(ordinal => ExpressionColumns.Mentions(text, table.Columns[ordinal].Name)) ? text
            : ExpressionText.Write(StoredSpelling.Read(
                StoredSpelling.FromSql(StoredExpression.Write(text, table, context.Catalog, isPretty: false, neutral))));
    }

    /// <summary>Whether an expression means the same with either type.</summary>
    private static bool AreAlike(SqlType old, SqlType type) =>
        old == type || (WidthOf(old) > 0 && WidthOf(type) > 0) || (IsText(old) && IsText(type));

    private static bool IsText(SqlType type) => type == SqlTypes.VarChar || type == SqlTypes.Text;

    /// <summary>Returns the foreign keys from or to some columns, after checking that they are compatible with the new types.</summary>
    private Reference[] FindReferences(Table table, HashSet<int> columns)
    {
        Reference[] references = change.FindReferences(table, columns);
        foreach ((Table owner, ForeignKey key) in references)
        {
            foreach ((int from, int to) in key.Columns.Zip(key.ReferencedColumns))
                ForeignKeyBuilder.RequireCompatible(key.Name, Find(owner.Id, from), Find(key.ReferencedTable, to));
        }

        return references;

        Column Find(long owner, int id) =>
            (owner == table.Id ? table : context.Change.GetCurrent(owner)).Columns.First(each => each.Id == id);
    }

    private static SqlException CannotCast(Column column, SqlType type, int modifier, SetColumnType set) => set.Using is null
        ? new SqlException(SqlState.DatatypeMismatch, $"column \"{column.Name}\" cannot be cast automatically to type {type}")
        {
            Hint = $"You might need to specify \"USING {Identifiers.Quote(column.Name)}::{TypeModifier.Format(type, modifier)}\".",
        }
        : new SqlException(SqlState.DatatypeMismatch,
            $"result of USING clause for column \"{column.Name}\" cannot be cast automatically to type {type}")
        {
            Hint = "You might need to add an explicit cast.",
        };

    /// <summary>Whether every value of the old type is valid, and stored identically, in the new type.</summary>
    private static bool IsWider(Column column, Column changed)
    {
        // A domain has its own constraints, which the rows must be checked against.
        if (changed.DeclaredType != changed.Type)
            return column.DeclaredType == changed.DeclaredType;
        if (column.Type == changed.Type && column.Modifier == changed.Modifier)
            return true;
        int width = WidthOf(column.Type);
        if (width > 0)
            return WidthOf(changed.Type) >= width;
        return IsText(column.Type) && IsText(changed.Type)
            && (changed.Modifier < 0 || (column.Modifier >= 0 && column.Modifier <= changed.Modifier));
    }

    private static int WidthOf(SqlType type) =>
        type == SqlTypes.Int2 ? 2 : type == SqlTypes.Int4 ? 4 : type == SqlTypes.Int8 ? 8 : 0;
}
