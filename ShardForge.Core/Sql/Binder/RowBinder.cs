using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Binds composite values: row constructors, whole-row references, field selections, and casts to a composite type.</summary>
internal sealed class RowBinder(BindContext plan)
{
    public RowValue Bind(RowConstructor row, Scope scope)
    {
        BoundExpression[] written = BindFields(row, scope);
        SizeLimits.CheckEntries(written.Length, "ROW expressions", row.Position);
        return new RowValue(Array.ConvertAll(written, field => field is ParameterValue && field.Type == SqlTypes.Unknown
            ? field : plan.Types.ResolveUnknown(field)))
        { Written = written, Tokens = row.Tokens };
    }

    /// <summary>Binds the fields of a row constructor. In <c>row(t.*, 1)</c> the star expands to the table's columns.</summary>
    public BoundExpression[] BindFields(RowConstructor row, Scope scope) => BindList(row.Fields, scope);

    public static bool HasStar(IReadOnlyList<Expression> list) => list.Any(static each => each is AllColumns or AllFields);

    public BoundExpression[] BindList(IReadOnlyList<Expression> list, Scope scope) =>
        [.. list.SelectMany(field => field is AllColumns or AllFields
        ? BindStar(field, scope).Select(static column => column.Value) : [plan.Expressions.Bind(field, scope)])];

    /// <summary>Binds <c>t.*</c> or <c>(value).*</c> as an item of a list.</summary>
    public OutputColumn[] BindStar(Expression star, Scope scope, bool isSelected = false)
    {
        RuleRow.NoteStar(plan, star, scope);
        if (star is AllColumns)
            plan.Names?.RowStars.Add(star.Position);
        if (FindAliased((star as AllFields)?.Operand ?? star, scope) is var (owner, table, name))
        {
            OutputColumn[] columns = [.. table.Columns.Where(static column => column.IsVisible)
                .Select(column => new OutputColumn(column.Name, scope.Refer(owner, column.Read(table.Name, star.Position))))];
            plan.Names?.Columns.Add(name);
            if (star is AllFields { Tokens: var tokens })
                plan.Names?.FieldStars[tokens] = Array.ConvertAll(columns, static each => (each.Name, (string?)null));
            return columns;
        }

        BoundExpression row = plan.Expressions.Bind(star, scope);
        OutputColumn[] fields = [.. BindAllFields(row, star.Position)];
        if (star is AllFields all)
            plan.Names?.FieldStars[all.Tokens] = Array.ConvertAll(fields, each => (NameOf(each.Value, row), isSelected ? each.Name : null));
        return fields;
    }

    /// <summary>Returns the table whose whole row a value is, if its columns may have other names than the fields of its type.</summary>
    /// <remarks>As in PostgreSQL, <c>(x).b</c> then means <c>x.b</c>. In a view, the columns have the names that they once had.</remarks>
    private (Scope Owner, ScopeTable Table, UsedColumn Name)? FindAliased(Expression value, Scope scope)
    {
        IReadOnlyList<string> name = value switch
        {
            AllColumns all => all.Qualifier,
            ColumnReference { Parts: [var only] } when !scope.SeesColumn(only) => [only],
            _ => [],
        };
        if (name.Count == 0 || scope.FindOwner(name) is not { } owner || owner.FindTable(name) is not { Substitute: null } table
            || RowTypeOf(table)?.Fields is not { } fields)
            return null;
        return plan.View is { IsCondition: false } || !fields.Select(static field => field.Name)
            .SequenceEqual(table.Columns.Where(static column => column.IsVisible).Select(static column => column.Name))
            ? (owner, table, new UsedColumn(value.Position, name.Count, table, Column: null)) : null;
    }

    private SqlType? RowTypeOf(ScopeTable table) =>
        table.RelationOid < Oids.FirstUserOid ? table.RowType : plan.Catalog.Types.Find(table.RelationOid | CatalogTypes.RowBit);

    private static string NameOf(BoundExpression field, BoundExpression row) =>
        row is RowValue ? row.Type.Fields![row.Operands.ToList().IndexOf(field)].Name : ((FieldValue)field).Name;

    /// <summary>Binds a whole-row reference, or returns null if no table in scope has that name.</summary>
    public BoundExpression? TryBindWhole(IReadOnlyList<string> name, int position, Scope scope, bool hasStar = false)
    {
        if (name.Count == 0 || scope.FindOwner(name) is not { } owner)
            return null;
        ScopeTable table = owner.FindTable(name)!;
        plan.Names?.Columns.Add(new UsedColumn(position, name.Count, table, Column: null));
        if (table.Substitute is { } substitute)
            return substitute.BindWhole(plan, scope, owner);
        ScopeColumn[] columns = [.. table.Columns.Where(static column => column.IsVisible || column.IsNewerThanView)];
        if (table.IsScalar && !hasStar)
            return Read(columns[0]);
        if (table.WholeRow is { } whole)
            return Read(whole);
        SqlType? named = RowTypeOf(table);
        SqlType type = named?.Fields!.Count == columns.Length
            ? named : SqlTypes.RecordOf([.. columns.Select(static column => new TypeField(column.Name, column.Type, column.Modifier))]);
        RowValue row = new([.. columns.Select(Read)], type);
        if (!table.IsNullable)
            return row;

        // In a row that an outer join null-extended, the whole-row value is NULL, and not a row of NULLs.
        BoundExpression[] markers =
            [.. table.RequestNeverNull(plan.Layout).Select(each => scope.ReadForWholeRow(owner, each.Table, each.Column, position))];
        BoundExpression isMissing = table.NeverNull is not null ? new NullTestValue(markers[0], isNegated: false)
            : new LogicValue(isAnd: true, [.. markers.Append(row).Select(static each => new NullTestValue(each, isNegated: false))]);
        return new CaseValue(type, TypeModifier.None, [isMissing, new ConstantValue(type, SqlValue.Null), row]);

        BoundExpression Read(ScopeColumn column) => scope.ReadForWholeRow(owner, table, column, position);
    }

    /// <summary>Binds <c>(value).name</c>, which selects a field or else calls a function.</summary>
    public BoundExpression BindSelection(FieldSelection selection, Scope scope)
    {
        if (FindAliased(selection.Operand, scope) is var (owner, table, name)
            && table.Columns.FirstOrDefault(each => each.IsVisible && each.Name == selection.Field) is { } column)
        {
            plan.Names?.Columns.Add(name);
            return scope.Refer(owner, column.Read(table.Name, selection.Position));
        }

        (int firstSubquery, int firstSet) = (scope.Subqueries.Count, scope.SetFunctions?.Count ?? 0);
        BoundExpression row = plan.Expressions.Bind(selection.Operand, scope);
        if (FindField(row, selection.Field) is not null || FindViewFields(row) is not null)
            return BindField(row, selection.Field, selection.Position, offset: 1);
        scope.Subqueries.RemoveRange(firstSubquery, scope.Subqueries.Count - firstSubquery);
        scope.SetFunctions?.RemoveFrom(firstSet);
        return AttributeNotation.TryBind(plan, selection.Operand, selection.Field, scope)
            ?? GetField(row, selection.Field, selection.Position);
    }

    /// <summary>
    /// Binds a field selection. The field's name is <paramref name="offset"/> tokens after <paramref name="position"/>, which a rename
    /// needs to know.
    /// </summary>
    public BoundExpression BindField(BoundExpression row, string name, int position, int offset)
    {
        BoundExpression field = FindViewFields(row)?.FirstOrDefault(each => each.Name == name)?.Value ?? GetField(row, name, position);
        plan.Names?.Fields.Add(new UsedField(position, offset, row.Type, name)
        {
            NewName = NameOf(field, row) is var now && now != name ? now : null,
        });
        return field;
    }

    /// <summary>Binds <c>(value).*</c>, and records the fields that it uses.</summary>
    public IEnumerable<OutputColumn> BindAllFields(BoundExpression row, int position)
    {
        OutputColumn[] fields = [.. FindViewFields(row) ?? Expand(row, position)];
        plan.Names?.Fields.AddRange(fields.Select(field => new UsedField(0, 0, row.Type, field.Name)));
        return fields;
    }

    /// <summary>
    /// Returns the fields that a row type had when the view being bound was created, or null if the view did not record them. A table's
    /// fields also keep their old names. A renamed attribute of a composite type is rewritten in the view's text instead.
    /// </summary>
    private IEnumerable<OutputColumn>? FindViewFields(BoundExpression row)
    {
        uint oid = CatalogTypes.SourceOf(row.Type.Oid);
        if (row.Type.Fields is null
            || plan.View?.Reads.Where(each => Oids.Of(each.Relation) == oid).ToArray() is not [_, ..] known
            || !plan.Catalog.Objects.TryGetRelation(oid, out RelationEntry? relation))
            return null;
        return known.Join(relation.Columns.Index(), static then => then.Column, static now => now.Item.Id,
            (then, now) => new OutputColumn(relation.Kind == 'c' ? now.Item.Name : then.Name, FieldAt(row, now.Index)));
    }

    /// <summary>
    /// Notes that the text spells out a value of a row type. For each field that the type had when the view being bound was created, this
    /// returns its position now, or -1 if it was dropped. It returns null if the fields are the same, or the view did not record them.
    /// </summary>
    private int[]? FindShapeOfView(SqlType type)
    {
        if (type is not { IsUserDefined: true, Fields: not null, Schema: not SystemRelation.InformationSchema })
            return null;
        plan.Names?.Fields.Add(new UsedField(0, 0, type, ""));
        uint oid = CatalogTypes.SourceOf(type.Oid);
        if (plan.View is not { } view || !plan.Catalog.Objects.TryGetRelation(oid, out RelationEntry? relation))
            return null;
        int[] ids = [.. relation.Columns.Select(static column => column.Id)];
        int[] places = [.. view.Reads.Where(each => Oids.Of(each.Relation) == oid).Select(each => Array.IndexOf(ids, each.Column))];
        return places.Length == 0 || places.SequenceEqual(Enumerable.Range(0, ids.Length)) ? null : places;
    }

    /// <summary>Parses a view's literal of a table's row type, or of its array type, if the table has gained or lost columns.</summary>
    /// <remarks>The literals of a composite type are rewritten when that type changes.</remarks>
    public SqlValue? TryParseOfView(string text, SqlType type, EvaluationContext context)
    {
        SqlType row = type.Element ?? type;
        if ((row.Oid & CatalogTypes.RowBit) == 0 || FindShapeOfView(row) is not { } known)
            return null;
        IReadOnlyList<TypeField> fields = row.Fields!;
        SqlType then = UserTypes.CreateComposite(row.Schema, row.Name, row.Oid,
            Array.ConvertAll(known, at => at < 0 ? new TypeField("", SqlTypes.Text, TypeModifier.None) : fields[at]));
        plan.Catalog.Objects.TryGetRelation(CatalogTypes.SourceOf(row.Oid), out RelationEntry? relation);
        SqlValue parsed = (type.IsArray ? then.Array : then).Format.Parse(text, context);
        return !type.IsArray ? Reshape(parsed)
            : SqlValue.From(parsed.Array with { ElementType = row, Elements = Array.ConvertAll(parsed.Array.Elements, Reshape) });

        SqlValue Reshape(SqlValue old) => old.IsNull ? old : SqlValue.From(new SqlRecord([.. fields.Select(static field => field.Type)],
            [.. fields.Select((_, i) => Array.IndexOf(known, i) is >= 0 and int at ? old.Record.Values[at]
                : relation!.Columns[i].Column?.MissingValue ?? SqlValue.Null)])
        {
            Names = [.. fields.Select(static field => field.Name)],
        });
    }

    /// <summary>Returns an expression for each field of a composite value.</summary>
    public static IEnumerable<OutputColumn> Expand(BoundExpression row, int position) =>
        row.Type.Fields?.Select((field, i) => new OutputColumn(field.Name, FieldAt(row, i)))
        ?? throw new SqlException(SqlState.WrongObjectType, row.Type.IsRow
            ? "record type has not been registered" : $"type {row.Type} is not composite", position);

    public static BoundExpression? FindField(BoundExpression row, string name) =>
        row.Type.Fields is null ? null : Expand(row, 0).FirstOrDefault(column => column.Name == name)?.Value;

    public static BoundExpression GetField(BoundExpression row, string name, int position) => FindField(row, name) ?? throw (row.Type.IsRow
        ? new SqlException(SqlState.UndefinedColumn, $"column \"{name}\" not found in data type {row.Type}", position)
        : new SqlException(SqlState.WrongObjectType, $"column notation .{name} applied to type {row.Type}, which is not a composite type",
            position));

    private static BoundExpression FieldAt(BoundExpression row, int index) =>
        row is RowValue ? row.Operands[index] : new FieldValue(row.Type.Fields![index].Type, row.Type.Fields[index].Modifier, row, index);

    /// <summary>Converts a row field by field.</summary>
    public BoundExpression Convert(BoundExpression row, SqlType type, CastContext context, int position)
    {
        StackGuard.Check();
        IReadOnlyList<BoundExpression> given = row is RowValue written ? written.Written ?? written.Operands
            : [.. row.Type.Fields!.Select(static (field, i) => new SlotValue(field.Type, field.Modifier, i))];
        IReadOnlyList<TypeField> fields = type.Fields!;
        if (FindShapeOfView(type) is { } known && known.Length == given.Count)
        {
            IReadOnlyList<BoundExpression> then = given;
            int[] places = [.. fields.Select((_, i) => Array.IndexOf(known, i))];
            given = [.. fields.Zip(places, (field, at) => at >= 0 ? then[at] : new ConstantValue(field.Type, SqlValue.Null))];
            if (row is RowValue { Tokens: { End.Value: > 0 } tokens })
                plan.Names?.ReshapedRows[tokens] = places;
        }

        if (given.Count != fields.Count)
            throw CannotCast($"Input has too {(given.Count < fields.Count ? "few" : "many")} columns.");
        RowValue converted = new([.. fields.Select((field, i) => plan.Types.Convert(given[i], field.Type, field.Modifier, context, position)
            ?? throw CannotCast($"Cannot cast type {given[i].Type} to {field.Type} in column {i + 1}."))], type);
        if (row is RowValue)
            return converted;
        SqlCast cast = new(row.Type, type, context,
            (arguments, evaluation) => converted.Evaluate(arguments[0].Record.Values, EvaluationRun.Of(evaluation)), Volatility.Stable);
        return new CastValue(row, cast, TypeModifier.None, context == CastContext.Explicit);

        SqlException CannotCast(string detail) =>
            new(SqlState.CannotCoerce, $"cannot cast type record to {type}", position) { Detail = detail };
    }
}
