using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>
/// Binds functions in FROM, and set-returning functions in the select list. In FROM, a function that does not return a set gives one row.
/// </summary>
internal sealed class TableFunctionBinder(PlanContext plan)
{
    private sealed record Bound(SetReturningCall Call, IReadOnlyList<(string Name, SqlType Type)> Columns)
    {
        /// <summary>Whether the function returns scalars, as opposed to rows with one field.</summary>
        public bool IsScalar { get; init; } = Columns.Count == 1;

        /// <summary>The id of the table or view whose row type the function returns, with the ids of its columns.</summary>
        public (long Id, int[] Columns)? Relation { get; init; }

        /// <summary>
        /// Set inside a view: the current row type. The function then returns the whole row as an extra value after its columns.
        /// </summary>
        public SqlType? WholeRow { get; init; }

        public SqlType? RowType { get; init; }

        /// <summary>Set inside a view: the place of each column among the current fields, or -1.</summary>
        public int[]? Places { get; init; }

        public BoundRoutine? Routine { get; init; }

        /// <summary>The type modifiers of the columns.</summary>
        public IEnumerable<int> Modifiers { get; init; } = Columns.Select(static _ => TypeModifier.None);
    }

    public JoinItem Bind(FunctionTable source, Scope scope, bool mayInline)
    {
        int firstInner = scope.Subqueries.Count;
        Bound[] functions = OrderedCalls.Bind<Bound[]>(plan, scope, source,
            () => [.. source.Functions.SelectMany(function => Spread(function).Select(each => Bind(each, scope)))]);
        string name = source.Alias?.Name ?? functions[0].Call.Name;
        List<(string Name, SqlType Type)> shown = [.. functions.SelectMany(static function => function.Columns)];

        // For a scalar function, the table alias also names the column.
        if (shown.Count == 1 && source.Alias is not null && functions[0].IsScalar && shown[0].Name == functions[0].Call.Name)
            shown[0] = (name, shown[0].Type);
        if (source.WithOrdinality)
            shown.Add(("ordinality", SqlTypes.Int8));
        FromBinder.CheckAliases(source.Alias, shown.Count, name);
        int[] modifiers = [.. functions.SelectMany(static function => function.Modifiers), TypeModifier.None];
        ScopeTable table = new(name, [.. shown.Select((column, i) => new ScopeColumn(
            plan.Layout, source.Alias is { } alias && i < alias.Columns.Count
                ? alias.Columns[i] : column.Name, column.Type, modifiers[i]))]);

        if (functions is [{ WholeRow: { } rowType } only] && !source.WithOrdinality)
        {
            ScopeColumn row = new(plan.Layout, "", rowType, TypeModifier.None) { IsHidden = true };
            table = new ScopeTable(name, [.. table.Columns, row]) { WholeRow = row };
            functions[0] = only with { Call = only.Call with { ColumnCount = only.Call.ColumnCount + 1 } };
        }

        table.IsScalar = shown.Count == 1 && functions[0].IsScalar;
        table.RowType = functions is [var single] && !source.WithOrdinality ? single.RowType : null;
        int firstType = plan.RowTypes.Count;
        for (int i = 0, first = 0; i < functions.Length; first += functions[i++].Columns.Count)
        {
            if (functions[i].Relation is var (id, ids))
                plan.RowTypes.Add(new UsedRowType(id, [.. ids.Zip(table.Columns.Skip(first))]));
        }

        plan.Names?.Functions[source.Tokens] = new UsedFunctions(table, source.Alias, plan.RowTypes[firstType..]);
        if (source.Alias is not null)
            plan.Names?.Aliased.Add((source.Alias, table));
        PlanNode node = new FunctionScanNode([.. functions.Select(static function => function.Call)], table, source.WithOrdinality);

        // Subqueries and routine calls in the arguments run before the functions.
        List<Subquery> inner = scope.Subqueries[firstInner..];
        scope.Subqueries.RemoveRange(firstInner, inner.Count);
        if (mayInline && !source.WithOrdinality && functions is [{ Routine: { } routine }]
            && plan.InlinedFunctions.TryPlan(routine, scope) is { } body)
            return new DerivedItem(body with { Columns = ColumnsOf(functions[0], body.Columns[0]) }, table);
        plan.SideEffects += inner.Count(static query => query.IsCall);
        return new FunctionItem(node, table, [.. functions.Select(static function => function.Call)], inner);
    }

    private static OutputColumn[] ColumnsOf(Bound function, OutputColumn result)
    {
        OutputColumn[] fields = function.IsScalar ? [result] : [.. RowBinder.Expand(result.Value, position: 0)];
        OutputColumn dropped = new("", new ConstantValue(SqlTypes.Text, SqlValue.Null));
        return function.Places is { } places ? [.. places.Select(place => place < 0 ? dropped : fields[place]), result] : fields;
    }

    /// <summary>Expands <c>unnest(a, b)</c> to one call for each array. The calls run in lockstep.</summary>
    private static IEnumerable<TableFunction> Spread(TableFunction function) =>
        function.Call is FunctionCall { Name: { Schema: null or "pg_catalog", Name: "unnest" }, Arguments.Count: > 1 } call
            ? call.Arguments.Select(argument => function with { Call = call with { Arguments = [argument] } }) : [function];

    /// <summary>
    /// Binds a set-returning function in the select list. The input row is repeated for each value that the function returns.
    /// </summary>
    public BoundExpression BindInSelect(FunctionCall call, Scope scope) => AddTo(scope, BindCall(call, scope), call);

    public static BoundExpression BindInSelect(BoundRoutine routine, FunctionCall call, Scope scope) =>
        AddTo(scope, ToRows(routine, call.Name.Name), call);

    private static BoundExpression AddTo(Scope scope, Bound function, FunctionCall call) => scope.SetFunctions is { } list
        ? list.Add(function.Call, function.Columns)
        : throw new SqlException(SqlState.FeatureNotSupported, "set-returning functions are not allowed here", call.Position);

    private Bound Bind(TableFunction function, Scope scope)
    {
        SizeLimits.CheckColumns(function.Columns.Count);
        if (function.Call is FunctionCall written)
            function = function with { Call = plan.Parameters.ResolveVoid(written) };
        SqlType? shape = function.Columns.Count == 0 ? null : SqlTypes.RecordOf([.. function.Columns.Select(BindColumn)]);
        if (function.Call is FunctionCall call && new RoutineBinder(plan).TryBind(call, scope, shape) is { } routine)
        {
            Bound rows = ToRows(routine, call.Name.Name);
            return call.IsProcedure && routine.Value.Type == SqlTypes.Void
                ? new Bound(rows.Call with { ColumnCount = 0 }, []) : SpreadFields(rows, function) with { Routine = routine };
        }

        return shape is not null || (function.Call is FunctionCall { Name.Name: var name } && JsonRecords.Has(name))
            ? BindRecords(function, scope)
            : SpreadFields(BindCall(function.Call, scope), function);
    }

    private TypeField BindColumn(TypedColumn column)
    {
        SqlType type = CollationBinder.Collate(plan, plan.Types.Resolve(column.Type), column.Collation);
        return new TypeField(column.Name, type, TypeModifier.Encode(type, column.Type));
    }

    private static Bound ToRows(BoundRoutine routine, string name)
    {
        string column = routine.Instance?.Routine.Parameters.Where(static each => each.IsOutput).ToArray() is [{ Name: not "" } only]
            ? only.Name : name;
        SetReturningCall call = routine.Instance is { Routine.ReturnsSet: true }
            ? new SetReturningCall(name, static (arguments, _) =>
                arguments[0].Array.Elements.Select(static row => new[] { row }), [routine.Value],
                1)
            : SetReturningCall.OfOneRow(name, routine.Value);
        return new Bound(call, [(column, routine.Instance?.Result ?? routine.Value.Type)]);
    }

    /// <summary>Expands the composite result of a function in FROM to one column for each field.</summary>
    private Bound SpreadFields(Bound function, TableFunction syntax)
    {
        if (function.Columns is not [{ Type.IsRow: true } row])
            return function;
        IReadOnlyList<TypeField> fields = row.Type.Base.Fields
            ?? throw new SqlException(SqlState.SyntaxError, "a column definition list is required for functions returning \"record\"",
                syntax.Position);
        SetReturningCall spread = function.Call with
        {
            Body = (arguments, context) =>
                function.Call.Body(arguments, context).Select(each => each[0].IsNull ? new SqlValue[fields.Count] : each[0].Record.Values),
        };
        return row.Type.Base is { IsUserDefined: true, Schema: not SystemRelation.InformationSchema }
            && plan.Catalog.Objects.TryGetRelation(CatalogTypes.SourceOf(row.Type.Base.Oid), out RelationEntry? relation)
            ? WithColumnsOf(relation, spread, row.Type.Base) with { RowType = row.Type.Base } : WithColumns(spread, fields);
    }

    private static Bound WithColumns(SetReturningCall call, IReadOnlyList<TypeField> fields) =>
        new(call with { ColumnCount = fields.Count }, [.. fields.Select(static field => (field.Name, field.Type))])
        {
            IsScalar = false,
            Modifiers = fields.Select(static field => field.Modifier),
        };

    /// <summary>
    /// Expands a relation's row type to columns. Inside a view, these are the columns and names from when the view was created. A column
    /// that was dropped since then is unused, and only keeps its position.
    /// </summary>
    private Bound WithColumnsOf(RelationEntry relation, SetReturningCall call, SqlType type)
    {
        IReadOnlyList<TypeField> fields = type.Fields!;
        long id = Oids.IdOf(relation.Oid);
        int[] ids = [.. relation.Columns.Select(static column => column.Id)];
        if (plan.View?.Reads.Where(each => each.Relation == id).ToArray() is not [_, ..] known)
            return WithColumns(call, fields) with { Relation = (id, ids) };
        int[] places = Array.ConvertAll(known, each => Array.IndexOf(ids, each.Column));
        SqlType[] types = [.. fields.Select(static field => field.Type.Base)];
        string[] names = [.. fields.Select(static field => field.Name)];
        SetReturningCall asThen = call with { Body = (arguments, context) => call.Body(arguments, context).Select(ToOldColumns) };
        return WithColumns(asThen, [.. known.Select((each, i) => places[i] < 0
            ? new TypeField(each.Name, SqlTypes.Text, TypeModifier.None) : fields[places[i]] with { Name = each.Name })]) with
        {
            Relation = (id, Array.ConvertAll(known, static each => each.Column)),
            WholeRow = type,
            Places = places,
        };

        SqlValue[] ToOldColumns(SqlValue[] row) =>
        [
            .. places.Select(place => place < 0 ? SqlValue.Null : row[place]),
            SqlValue.From(new SqlRecord(types, row) { Names = names }),
        ];
    }

    /// <summary>Binds a JSON function with a column definition list, as in <c>json_to_record(…) as x(a int, b text)</c>.</summary>
    private Bound BindRecords(TableFunction function, Scope scope)
    {
        if (function.Call is not FunctionCall { Name.Name: var name, Arguments: [.., var argument] given }
            || !(given.Count == 1 ? JsonRecords.Has(name)
                : given.Count == 2 && JsonRecords.Populates(name) && IsNullRecord(given[0].Value)))
        {
            throw new SqlException(SqlState.SyntaxError,
                "a column definition list is only allowed for functions returning \"record\"", function.Position);
        }

        if (function.Columns.Count == 0)
        {
            throw new SqlException(SqlState.SyntaxError, "a column definition list is required for functions returning \"record\"",
                function.Position);
        }

        TypeField[] columns = [.. function.Columns.Select(BindColumn)];
        SqlType json = name.StartsWith("jsonb", StringComparison.Ordinal) ? SqlTypes.Jsonb : SqlTypes.Json;
        BoundExpression value = plan.Types.CastImplicitly(plan.Expressions.Bind(argument.Value, scope), json, argument.Position);
        SetFunctionBody body = (arguments, context) => JsonRecords.Read(name, json, arguments[0], columns, context);
        return WithColumns(
            new SetReturningCall(name, plan.Types.Domains.Constrain(body, [.. columns.Select(static column => column.Type)]), [value], 0),
            columns);
    }

    private static bool IsNullRecord(Expression value) => value is CastExpression { Operand: NullLiteral, Type.Name.Name: "record" };

    private Bound BindCall(Expression call, Scope scope)
    {
        call = call is FunctionCall named ? NamedArguments.Arrange(named) : call;
        if (call is FunctionCall { Name: { Schema: null or "pg_catalog", Name: var name } } function
            && FunctionCatalog.BuiltIn.GetFunctions(name) is [{ Kind: FunctionKind.Set }, ..])
        {
            BoundExpression[] arguments = [.. function.Arguments.Select(argument => plan.Expressions.Bind(argument.Value, scope))];
            using CastTable.Scope casts = CastTable.Include(plan.Operators.ImplicitCasts);
            ResolvedFunction resolved = OverloadResolver.ResolveFunction(
                FunctionCatalog.BuiltIn, name, Array.ConvertAll(arguments, static argument => argument.Type), function.Position);
            (resolved, arguments) = PolymorphicDomains.Apply(plan, resolved, arguments);
            arguments = [.. arguments.Select(
                (argument, i) => plan.Types.CastImplicitly(argument, resolved.Arguments[i], function.Position))];
            if (name == TextSearchQueryNode.Statistics)
                arguments = [TextSearchQueryNode.Bind(plan, name, arguments, scope)];
            resolved = CollationBinder.Apply(resolved, arguments, function.Position);
            if (resolved.Arguments is [{ Collation: { } collation }, ..]
                && CollatedFunctions.FindRefusal(resolved.Function, collation) is { } refusal)
                throw refusal();
            IReadOnlyList<(string Name, SqlType Type)> columns =
                resolved.Function.Columns.Count > 0 ? resolved.Function.Columns : [(name, resolved.Result)];
            SetFunctionBody body = resolved.Function.BindRows!(resolved.Arguments);
            if (JsonRecords.Populates(name))
                body = plan.Types.Domains.Constrain(body, [arguments[0].DeclaredType]);
            return new Bound(new SetReturningCall(name, body, arguments, columns.Count) { IsStrict = resolved.Function.IsStrict }, columns);
        }

        // A function that does not return a set gives one row.
        BoundExpression value = plan.Expressions.BindValue(call, scope);
        string called = ColumnNames.Of(call);
        return new Bound(SetReturningCall.OfOneRow(called, value), [(called, value.DeclaredType)]);
    }
}
