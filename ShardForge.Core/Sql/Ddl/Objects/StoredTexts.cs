using System.Buffers;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>
/// Binds and rewrites the SQL text that the catalog stores: defaults, CHECK constraints, index expressions, views and routine bodies.
/// Dependencies are found by binding the text instead of being stored, so they cannot be stale.
/// </summary>
/// <remarks><paramref name="earlier"/> is the catalog that gives the texts their meaning, if it is not the current one.</remarks>
internal sealed class StoredTexts(DdlContext context, CatalogImage? earlier = null)
{
    private readonly CatalogImage _catalog = earlier ?? context.Catalog;
    private readonly EvaluationContext _evaluation = context.Evaluation.As(Role.Administrator) with { SkipsPrivilegeChecks = true };
    private (string Old, string New) _renamed;

    /// <summary>
    /// Binds an expression. <paramref name="type"/> is the target type, which a default that is an untyped literal needs.
    /// <paramref name="table"/> is needed if the expression may name the whole row.
    /// </summary>
    public BoundText Bind(string text, IEnumerable<Column> columns, SqlType? type = null, Table? table = null)
    {
        PlanContext plan = new(_catalog, _evaluation, new ParameterTable([], names: null));
        Scope scope = new(outer: null);
        scope.Tables.Add(new ScopeTable(table?.Name ?? "", [.. columns.Select(
            column => new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier) { IsHidden = column.IsHidden })])
        {
            RelationOid = table is null ? 0 : Oids.Of(table.Id),
        });
        return Collect(text, plan, () =>
        {
            BoundExpression value = plan.Expressions.Bind(SqlParser.ParseExpression(text), scope);
            if (type is { IsPseudo: false })
                plan.Types.Assign(value, type.Base, TypeModifier.None, 0);
        });
    }

    public BoundText Bind(string text, UserType domain, bool isDefault)
    {
        SqlType type = _catalog.Types.Get(domain.Oid).Base;
        return Bind(text, [new Column { Id = 1, Name = "value", Type = type }], isDefault ? type : null);
    }

    /// <summary>How a rewrite changes the columns that views have recorded.</summary>
    public Func<ViewSource, ViewSource> FollowRead { get; init; } = static read => read;

    public BoundText Bind(View view)
    {
        PlanContext plan = new(_catalog, _evaluation, new ParameterTable([], names: null));
        return Collect(view.Text, plan, () => ViewExpander.Plan(plan, view));
    }

    public BoundText Bind(RuleCondition condition, RelationEntry relation)
    {
        PlanContext plan = new(_catalog, _evaluation, new ParameterTable([], names: null));
        if (condition.IsAction)
        {
            return Collect(condition.Text, plan,
                () => plan.BindAs(RuleRows.ContextOf(relation), () => new TrialRows(relation).Plan(plan, condition)));
        }

        return Collect(condition.Text, plan,
            () => RuleBinder.Bind(plan, relation, condition, RuleBinder.CreateScope(plan, relation, condition.Alias)));
    }

    /// <summary>Returns the tables whose primary key the view's GROUP BY relies on. See <see cref="BindContext.GroupedByKey"/>.</summary>
    public HashSet<long> FindGroupedByKey(View view)
    {
        PlanContext plan = new(_catalog, _evaluation, new ParameterTable([], names: null));
        Collect(view.Text, plan, () => ViewExpander.Plan(plan, view));
        return plan.GroupedByKey;
    }

    public BoundText Bind(Routine routine)
    {
        try
        {
            return routine.BodyKind == RoutineBodyKind.Text
                ? new BoundText(routine.Body, [], []) : BindBody(routine, _catalog, _evaluation);
        }
        catch (SqlException error)
        {
            Faults.Add(error);
            return new BoundText(routine.Body, [], []);
        }
    }

    public static BoundText BindBody(Routine routine, CatalogImage catalog, EvaluationContext evaluation)
    {
        RoutineInstance instance = RoutineInstance.Create(routine, catalog, [.. routine.InputTypes.Select(catalog.Types.Get)]);
        PlanContext plan = new(catalog, evaluation.As(Role.Administrator), RoutinePlan.CreateParameters(instance)) { Names = new() };
        foreach (Statement statement in RoutinePlan.Parse(routine))
            StatementPlan.Create(statement, plan);
        return new BoundText(routine.Body, plan);
    }

    /// <summary>
    /// The errors of texts that failed to bind. They are collected, not thrown, so that a broken text cannot block unrelated DDL.
    /// </summary>
    private List<SqlException> Faults { get; } = [];

    /// <summary>Returns the error of a call of one of the methods that bind a text, or null if the text binds.</summary>
    public SqlException? FindFault(Action bind)
    {
        int known = Faults.Count;
        bind();
        return Faults.ElementAtOrDefault(known);
    }

    /// <summary>The number of calls to each routine in the texts, by oid.</summary>
    private Dictionary<uint, int> Calls { get; } = [];

    private BoundText Collect(string text, PlanContext plan, Action bind)
    {
        plan.Names = new UsedNames();
        try
        {
            bind();
        }
        catch (SqlException error)
        {
            Faults.Add(error);
        }

        return new BoundText(text, plan);
    }

    /// <summary>
    /// Rewrites all texts that refer to renamed objects. An object's own text may be rewritten too, so the caller must then rename the
    /// object starting from its pending definition.
    /// </summary>
    public void ApplyRenames(params IReadOnlyList<NewName> moved) => Rewrite([.. moved.SelectMany(each => UsersOf(each.Oid))],
        text => text.Needs.Any(oid => NewName.Find(moved, oid) is not null) ? text.Rename(moved) : text.Text, static (_, value) => value);

    // A literal can have a type whose name the text does not contain.
    private IEnumerable<long> UsersOf(uint oid) => _catalog.Defined.Find(oid) switch
    {
        Routine routine => TextUsers.Of(_catalog, routine.Id, routine.Name),
        null => TextUsers.Of(_catalog, Oids.IdOf(oid), _catalog.Objects.GetRelation(Oids.IdOf(oid)).Name),
        _ => TextUsers.All(_catalog),
    };

    /// <summary>Moves tables, views, types and routines to their schema's new name, and rewrites all texts to match.</summary>
    public void RenameSchema(string old, string name)
    {
        _renamed = (old, name);
        Rewrite([.. TextUsers.All(_catalog)], text => (text with
        {
            Objects = [.. text.Objects.Select(used => used with { Schema = Move(used.Schema) })],
            Relations = [.. text.Relations.Select(used => used with { Schema = Move(used.Schema) })],
        }).Qualify(), static (_, value) => value);
    }

    private string Move(string schema) => schema == _renamed.Old ? _renamed.New : schema;

    /// <summary>Rewrites the literals of a changed type, and the names of its attributes, to match its new definition.</summary>
    /// <remarks>Without <paramref name="convert"/>, the literals of a composite type stay as they are written.</remarks>
    public void RewriteValues(UserType changed, RenameColumn? attribute = null, Func<SqlValue, SqlType, SqlValue>? convert = null)
    {
        UserTypes after = _catalog.Types.With(changed.Oid, changed);
        Rewrite([.. TextUsers.All(_catalog)], Follow, Respell);

        string Follow(BoundText text)
        {
            TokenEdits edits = text.ReplaceLiterals(Respell);
            if (attribute is not null)
                text.RenameField(edits, changed.Oid, attribute.Column, attribute.NewName);
            return edits.ToString();
        }

        string Respell(SqlType type, string value)
        {
            if (!type.Contains(changed.Oid) || after.Find(type.Oid) is not { } next)
                return value;
            if (changed.Kind == UserTypeKind.Composite)
                return convert is null
                    ? value : next.Format.Format(convert(type.Format.Parse(value, _evaluation), next), EvaluationContext.Default);
            ArrayBufferWriter<byte> stored = new();
            StoredValue.Write(stored, type, type.Format.Parse(value, _evaluation));
            return next.Format.Format(StoredValue.Read(stored.WrittenSpan, next), EvaluationContext.Default);
        }
    }

    /// <summary>Rewrites the texts of some objects for a renamed column of the relation whose row type they use.</summary>
    public void RenameField(IEnumerable<long> objects, uint relation, string old, string name) => Rewrite([.. objects], text =>
    {
        TokenEdits edits = new(text.Text);
        text.RenameField(edits, relation, old, name);
        return edits.ToString();
    }, static (_, value) => value);

    /// <summary>Finishes a catalog change, and rejects it if a stored text no longer binds correctly.</summary>
    public static async ValueTask FinishAndVerifyAsync(DdlContext context)
    {
        context.Change.Finish();
        Verify(context, await context.ReloadAsync().ConfigureAwait(false), [.. TextUsers.All(context.Catalog)]);
    }

    /// <summary>
    /// Rejects a change that breaks a stored text or makes a call resolve to another overload. Texts name functions without argument types,
    /// so a new overload could otherwise make an index disagree with its rows.
    /// </summary>
    public static void Verify(DdlContext before, DdlContext after, IReadOnlyCollection<long> objects)
    {
        if (FindFault(before, after, objects) is { } detail)
            throw new SqlException(SqlState.FeatureNotSupported, "a definition cannot follow this change") { Detail = detail };
    }

    /// <summary>Keeps stored calls with their routines after another overload was added, or else rejects that.</summary>
    public static async ValueTask KeepCallsAsync(DdlContext before, DdlContext after, Routine added)
    {
        long[] captured = [.. TextUsers.Reaching(before.Catalog, added.Id, added.Name)
            .Where(id => id != added.Id && FindFault(before, after, [id]) is not null)];
        if (captured.Length == 0)
            return;
        new StoredTexts(after, before.Catalog)
            .Rewrite([.. captured], text => CallPins.Add(text, added, before.Catalog), static (_, value) => value);
        after.Change.Finish();
        Verify(before, await after.ReloadAsync().ConfigureAwait(false), captured);
    }

    private static string? FindFault(DdlContext before, DdlContext after, IReadOnlyCollection<long> objects)
    {
        (StoredTexts old, StoredTexts now) = (BindAll(before, objects), BindAll(after, objects));
        return now.Faults.Count > old.Faults.Count ? now.Faults[^1].Message : old.Calls
            .Where(each => now.Calls.GetValueOrDefault(each.Key) < each.Value)
            .Select(each => before.Catalog.Defined.Routines[each.Key].Describe(before.Catalog, before.Evaluation))
            .Select(static called => $"A call of {called} would go to another function. Cast its arguments first.").FirstOrDefault();
    }

    private static StoredTexts BindAll(DdlContext context, IReadOnlyCollection<long> objects)
    {
        StoredTexts texts = new(context);
        texts.Rewrite([.. objects], Count, static (_, value) => value);
        return texts;

        string Count(BoundText text)
        {
            foreach (UsedObject call in text.Objects.Where(used => context.Catalog.Defined.Routines.ContainsKey(used.Oid)))
                texts.Calls[call.Oid] = texts.Calls.GetValueOrDefault(call.Oid) + 1;
            return text.Text;
        }
    }

    /// <summary>
    /// Checks that all index expressions still bind, because their tables would otherwise be unusable. This is needed because the
    /// dependencies of a function's body are not tracked.
    /// </summary>
    /// <remarks>A table that was already broken in the catalog <paramref name="before"/> must not block other DDL.</remarks>
    public static void VerifyIndexes(CatalogImage after, CatalogImage? before = null)
    {
        foreach (Table table in TextUsers.WithCallingIndexes(after))
        {
            if (FindIndexFault(table) is { } error && (before?.FindTable(table.Id) is not { } old || FindIndexFault(old) is null))
                throw error;
        }
    }

    private static SqlException? FindIndexFault(Table table)
    {
        try
        {
            foreach (string text in table.Indexes.SelectMany(static index => index.Expressions))
                _ = RowExpression.Bind(table, text, isCondition: false);
            return null;
        }
        catch (SqlException error)
        {
            return error;
        }
    }

    private void Rewrite(SortedSet<long> objects, Func<BoundText, string> change, Func<SqlType, string, string> changeValue)
    {
        foreach (Table table in objects.Select(_catalog.FindTable).OfType<Table>())
            Rewrite(table, change, changeValue);
        foreach (RowRules rules in objects.Select(_catalog.FindRules).OfType<RowRules>())
        {
            RelationEntry relation = _catalog.Objects.GetRelation(rules.Relation);
            RowRules changed = rules.With(rules.All.Select(rule => rule.WithTexts(condition => change(Bind(condition, relation)))));
            if (!changed.All.SequenceEqual(rules.All))
                context.Change.Put(changed);
        }

        foreach (View view in objects.Select(_catalog.FindView).OfType<View>())
        {
            ViewColumn[] columns = [.. view.Columns.Select(column => column.Default is null
                ? column : column with { Default = change(Bind(column.Default, [], _catalog.Types.Find(column.TypeOid))) })];
            ViewSource[] reads = [.. view.Reads.Select(FollowRead)];
            if (change(Bind(view)) is var text && (text != view.Text || view.Schema == _renamed.Old || !columns.SequenceEqual(view.Columns)
                || !reads.SequenceEqual(view.Reads)))
                context.Change.Put(view with { Text = text, Schema = Move(view.Schema), Columns = columns, Reads = reads });
        }

        foreach (SchemaObject old in objects.Select(id => _catalog.Defined.Find(Oids.Of(id))).OfType<SchemaObject>())
        {
            SchemaObject changed = old switch
            {
                UserType type => type with
                {
                    Default = type.Default is null ? null : change(Bind(type.Default, type, isDefault: true)),
                    Checks = [.. type.Checks.Select(check =>
                        check with { Condition = change(Bind(check.Condition, type, isDefault: false)) })],
                },
                Routine routine => routine with
                {
                    Body = change(Bind(routine)),
                    Parameters = [.. routine.Parameters.Select(each => each.Default is null
                        ? each : each with { Default = change(Bind(each.Default, [], _catalog.Types.Find(each.Type))) })],
                },
                _ => old,
            };
            changed = changed with { Schema = Move(old.Schema) };
            if (!ObjectTables.RowOf(changed).Value.AsSpan().SequenceEqual(ObjectTables.RowOf(old).Value))
                context.Change.Put(changed);
        }
    }

    private void Rewrite(Table table, Func<BoundText, string> change, Func<SqlType, string, string> changeValue)
    {
        Table changed = table with
        {
            Schema = Move(table.Schema),
            Statistics = [.. table.Statistics.Select(each => each with { Schema = Move(each.Schema) })],
            Columns = [.. table.Columns.Select(column => column with
            {
                Default = Change(column.Default, column.Type),
                Generated = Change(column.Generated, column.Type),
                Missing = column.Missing is null ? null : changeValue(column.Type, column.Missing),
            })],
            Checks = [.. table.Checks.Select(check => check with { Condition = Change(check.Condition)! })],
            Indexes = [.. table.Indexes.Select(index => index.WithExpressions(text => Change(text)!))],
        };
        if (!CatalogRows.Of(table).Zip(CatalogRows.Of(changed))
            .All(static pair => pair.First.Value.AsSpan().SequenceEqual(pair.Second.Value)))
            context.Change.Replace(table, changed);

        string? Change(string? text, SqlType? type = null) => text is null ? null : change(Bind(text, table.Columns, type, table));
    }
}
