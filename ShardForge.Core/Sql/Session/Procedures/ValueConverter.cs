using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Hstores;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>A cached conversion. <paramref name="Cast"/> reads slot 0, and is null if the value is converted through its text.</summary>
internal sealed record ValueConversion(SqlType From, SqlType To, int Modifier, CatalogImage Catalog, BoundExpression? Cast);

/// <summary>Converts values as a PL/pgSQL assignment does: by an assignment cast, or else through their text form.</summary>
internal readonly struct ValueConverter(BlockContext context)
{
    public bool IsTrue(Datum value) => Convert(value, SqlTypes.Boolean) is { IsNull: false, Boolean: true };

    public string? Format(Datum value) => value.Value.IsNull ? null : value.Type.Format.Format(value.Value, context.Evaluation);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public SqlValue Convert(Datum value, SqlType type, int modifier = TypeModifier.None) =>
        ReferenceEquals(value.Type, type) && modifier < 0 && type.Parent is null ? value.Value : ConvertOther(value, type, modifier);

    /// <summary>Converts a value with a declared type. If that is the wanted domain already, it is not checked again.</summary>
    /// <remarks>Even a NOT NULL domain can be NULL: after an outer join, or in a row variable that a query has found no row for.</remarks>
    public SqlValue Convert(SqlType from, SqlValue value, SqlType type, int modifier = TypeModifier.None) =>
        (type is { Parent: not null, IsRow: false, Element: not { IsRow: true } } && from.IsCheckedAs(type))
            || value.Reference is ILargeValue
            ? value : Convert(new Datum(from.Base, value), type, modifier);

    private SqlValue ConvertOther(Datum value, SqlType type, int modifier)
    {
        if (value.Type.Parent is not null)
            return Convert(value.Type, value.Value, type, modifier);
        if (value.Value.IsNull && type.Parent is null)
            return SqlValue.Null;
        StackGuard.Check();
        if (value.Type.IsRow && type.IsRow && !ReferenceEquals(value.Type, type.Base))
            return Convert(new Datum(type.Base, ConvertRow(value, type.Base)), type);
        ValueConversion?[] known = context.Plans.Conversions;
        int place = (int)(((value.Type.Oid * 31) + type.Oid + (uint)modifier) % (uint)known.Length);
        if (known[place] is not { } conversion || !ReferenceEquals(conversion.From, value.Type) || !ReferenceEquals(conversion.To, type)
            || conversion.Modifier != modifier || conversion.Catalog != context.Catalog)
        {
            TypeBinder types = new PlanContext(context.Catalog, context.Evaluation, new ParameterTable([], names: null)).Types;
            known[place] = conversion = new ValueConversion(value.Type, type, modifier, context.Catalog,
                types.Convert(new SlotValue(value.Type, TypeModifier.None, 0), type, modifier, CastContext.Assignment, 0));
        }

        if (conversion.Cast is not { } cast)
            return ConvertOther(new Datum(SqlTypes.Unknown, Cell.Text(Format(value))), type, modifier);
        SqlValue[] row = context.Scratch;
        value.Value.CopyTo(ref row[0]);
        return cast.Evaluate(row, context.Run);
    }

    /// <summary>Converts a row field by field. Extra fields are dropped, and missing ones are NULL.</summary>
    private SqlValue ConvertRow(Datum row, SqlType type)
    {
        if (row.Value.IsNull || type.Fields is not { } fields)
            return row.Value;
        StackGuard.Check();
        if (type.IsUserDefined && row.Type == type && !RowShapes.AreSame(row.Type, type))
            return Follow(row.Value, row.Type, type, context.Catalog);
        IReadOnlyList<TypeField> given = RowShapes.Of(row).Fields!;
        if (given.Count != fields.Count)
            context.ReportUnevenAssignment();
        SqlValue[] values = new SqlValue[fields.Count];
        for (int i = 0; i < values.Length; i++)
        {
            values[i] = i < given.Count ? Convert(given[i].Type, row.Value.Record.Values[i], fields[i].Type, fields[i].Modifier)
                : Convert(Datum.Null, fields[i].Type, fields[i].Modifier);
        }

        return RowShapes.CreateRow(type, values);
    }

    /// <summary>Carries a value from the catalog <paramref name="then"/> over to the current one.</summary>
    public Datum Follow(Datum value, CatalogImage then) => then == context.Catalog ? value
        : CurrentOf(value.Type, context.Catalog) is var type && ReferenceEquals(type, value.Type) ? value
        : new Datum(type, Follow(value.Value, value.Type, type, then));

    private static SqlType CurrentOf(SqlType type, CatalogImage catalog)
    {
        StackGuard.Check();
        if (type.Element is { IsUserDefined: false, Fields: not null } element)
            return CurrentOf(element, catalog).Array;
        if (type.IsUserDefined || type.Fields is null)
            return (type.IsUserDefined ? catalog.Types.Find(type.Oid)?.WithOwn(type.OwnCollation) : null) ?? type;
        TypeField[] fields = [.. type.Fields.Select(field => field with { Type = CurrentOf(field.Type, catalog) })];
        return fields.Zip(type.Fields).All(static pair => ReferenceEquals(pair.First.Type, pair.Second.Type))
            ? type : RowShapes.Create(fields);
    }

    /// <summary>Carries a value over to the type that DDL has made of its type. New fields are NULL.</summary>
    /// <remarks><paramref name="then"/> is the catalog of the old type.</remarks>
    public SqlValue Follow(SqlValue value, SqlType old, SqlType type, CatalogImage then)
    {
        // A column that was dropped and added again has the same name, but another id.
        if (value.IsNull || value.Reference is ILargeValue || (RowShapes.AreSame(old, type) && !HasOtherIds(old, then, context.Catalog)))
            return value;
        StackGuard.Check();
        if (old.Base.Element is { } element)
        {
            SqlValue[] elements = value.Array.AsSpan().ToArray();
            for (int i = 0; i < elements.Length; i++)
                elements[i] = Follow(elements[i], element, type.Base.Element!, then);
            return SqlValue.From(value.Array with { ElementType = type.Base.Element!, Elements = elements });
        }

        (IReadOnlyList<TypeField> before, IReadOnlyList<TypeField> after) = (old.Base.Fields!, type.Base.Fields!);
        int[] places = type.IsPseudo ? [.. Enumerable.Range(0, after.Count)]
            : IdsOf(old, then) is { } ids && IdsOf(type, context.Catalog) is { } now
                ? Array.ConvertAll(now, id => Array.IndexOf(ids, id)) : [.. after.Select(field => RowShapes.IndexOf(old, field.Name))];
        SqlValue[] values = new SqlValue[after.Count];
        for (int i = 0; i < values.Length; i++)
        {
            int at = places[i];
            values[i] = at < 0 ? SqlValue.Null
                : before[at].Type == after[i].Type ? Follow(value.Record.Values[at], before[at].Type, after[i].Type, then)
                : Convert(new Datum(before[at].Type.Base, value.Record.Values[at]), after[i].Type, after[i].Modifier);
        }

        return RowShapes.CreateRow(type.Base, values);
    }

    private static bool HasOtherIds(SqlType old, CatalogImage then, CatalogImage now) =>
        (old.Element ?? old) is { IsUserDefined: false, Fields: not null }
        || old.Contains(part => IdsOf(part, then) is { } ids && IdsOf(CurrentOf(part, now), now)?.SequenceEqual(ids) == false);

    private static long[]? IdsOf(SqlType row, CatalogImage catalog)
    {
        if (row.Base is not { IsUserDefined: true, Fields: { } fields } type)
            return null;
        if ((type.Oid & CatalogTypes.RowBit) == 0)
            return type.Definition?.PartIds;
        return catalog.Objects.TryGetRelation(CatalogTypes.SourceOf(type.Oid), out RelationEntry? relation)
            && relation.Columns.Select(static column => column.Name).SequenceEqual(fields.Select(static field => field.Name))
                ? [.. relation.Columns.Select(static column => (long)column.Id)] : null;
    }

    /// <summary>Returns a value with one field, element or slice replaced.</summary>
    public SqlValue SetPart(SqlValue old, TypeField whole, ReadOnlySpan<TargetPart> path, ReadOnlySpan<Datum> subscripts, Datum value)
    {
        if (path.IsEmpty)
            return Convert(value, whole.Type, whole.Modifier);
        StackGuard.Check();
        SqlType type = whole.Type.Base;
        SqlValue result = path[0].Field is null ? SetElement(old, whole, path, subscripts, value)
            : SetField(old, whole, path, subscripts, value);
        return whole.Type.IsDomain ? Convert(new Datum(type, result), whole.Type) : result;
    }

    private SqlValue SetField(SqlValue old, TypeField whole, ReadOnlySpan<TargetPart> path, ReadOnlySpan<Datum> subscripts, Datum value)
    {
        SqlType type = whole.Type.Base;
        int index = type.IsRow ? BlockErrors.FindField(whole.Name, type, path[0].Field!) : throw new SqlException(
            SqlState.DatatypeMismatch,
                $"cannot assign to field \"{path[0].Field}\" of \"{whole.Name}\" because {type} is not a composite type");
        SqlValue[] values = old.IsNull ? new SqlValue[type.Fields!.Count] : old.Record.Values.AsSpan().ToArray();
        values[index] = SetPart(values[index], type.Fields![index], path[1..], subscripts, value);
        return RowShapes.CreateRow(type, values);
    }

    private SqlValue SetElement(SqlValue old, TypeField whole, ReadOnlySpan<TargetPart> path, ReadOnlySpan<Datum> subscripts, Datum value)
    {
        SqlType type = whole.Type.Base;
        if (type.Format is HstoreFormat)
        {
            return path is [{ Field: null, IsSlice: false }]
                ? HstoreFunctions.Assign([old, Convert(value, SqlTypes.Text), Convert(subscripts[0], SqlTypes.Text)])
                : throw new SqlException(SqlState.FeatureNotSupported, "hstore allows only one subscript");
        }

        (List<SqlValue> lowers, List<SqlValue> uppers, List<bool> areNumbers, bool isSlice) = ([], [], [], false);
        for (; path is [{ Field: null } part, ..]; path = path[1..])
        {
            isSlice |= part.IsSlice;
            lowers.Add(part.HasLower ? Convert(subscripts[0], SqlTypes.Int4) : part.IsSlice ? BoundOf(isUpper: false) : SqlValue.From(1L));
            subscripts = subscripts[(part.HasLower ? 1 : 0)..];
            areNumbers.Add(type != SqlTypes.Jsonb || (part.HasUpper && subscripts[0].Type.Base == SqlTypes.Int4));
            uppers.Add(part.HasUpper ? Convert(subscripts[0], areNumbers[^1] ? SqlTypes.Int4 : SqlTypes.Text) : BoundOf(isUpper: true));
            subscripts = subscripts[(part.HasUpper ? 1 : 0)..];
        }

        if (type == SqlTypes.Jsonb && !isSlice)
            return SubscriptAssignment.SetJson(
                [old, SetPart(old, whole with { Type = type }, path, subscripts, value), .. uppers], [.. areNumbers]);
        if (type == SqlTypes.Point)
            throw SqlException.NotSupported("An assignment to a coordinate of a point");
        if (type.Element is not { } element)
            throw new SqlException(SqlState.DatatypeMismatch, $"cannot subscript type {type} because it does not support subscripting");
        SqlValue before = isSlice || path.IsEmpty ? old : new ArrayElementValue(
            new ConstantValue(type, old), uppers.ConvertAll(static upper => new ConstantValue(SqlTypes.Int4, upper)))
                .Evaluate([], context.Run);
        SqlType array = whole.Type.Underlying;
        TypeField replaced = new(whole.Name, isSlice ? array : array.Element!, whole.Type.ModifierOr(whole.Modifier));
        return SubscriptAssignment.SetArray(
            [old, SetPart(before, replaced, path, subscripts, value), .. isSlice ? lowers : [], .. uppers], element, isSlice);

        SqlValue BoundOf(bool isUpper) => old.Reference is SqlArray given && uppers.Count < given.Lengths.Length
            ? SqlValue.From((long)given.LowerBounds[uppers.Count] + (isUpper ? given.Lengths[uppers.Count] - 1 : 0))
            : throw new SqlException(SqlState.ArraySubscriptError, "array slice subscript must provide both boundaries");
    }
}
