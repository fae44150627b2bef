using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Binds <c>ctid</c>, <c>xmax</c> and <c>tableoid</c>, which rows do not store, as expressions over what they do store.</summary>
/// <remarks>
/// <c>ctid</c> is the row's primary key and <c>xmin</c>. As in PostgreSQL it names one version of a row. So of two sessions that run
/// <c>update t … where ctid in (select ctid from t … limit 1)</c>, the one that has to wait finds another ctid, and changes nothing.
/// </remarks>
internal static class SystemColumns
{
    // These functions are not immutable, so that they are not sent to other nodes, which look functions up by name.
    private static readonly SqlFunction s_ctid = new()
    {
        Name = "ctid",
        Arguments = [SqlTypes.Any],
        Result = SqlTypes.Tid,
        IsVariadic = true,
        Volatility = Volatility.Stable,
        Bind = static types => (arguments, _) => SqlValue.From(new SqlRecord(types, arguments.ToArray())),
    };

    /// <returns>Null if the name does not mean one of these columns of a table.</returns>
    public static BoundExpression? TryBind(BindContext plan, ColumnReference name, Scope scope)
    {
        if (name.Parts[^1] is not ("ctid" or "xmax" or "tableoid") || FindTable(name, scope) is not (Scope owner, ScopeTable names))
            return null;
        if (plan.Names is not null && name.Parts[^1] != "tableoid")
            throw SqlException.NotSupported($"The system column {name.Parts[^1]} in a stored definition", name.Position);
        ScopeTable target = names.Version?.Target ?? names;
        if (target.Table is not { } stored)
        {
            throw SqlException.NotSupported(
                $"The system column {name.Parts[^1]} of a table with children, or with partitions whose keys differ,", name.Position);
        }

        ScopeColumn version = names.Columns.First(static column => column is { IsSystem: true, Name: "xmin" });
        plan.Names?.Columns.Add(new UsedColumn(name.Position, name.Parts.Count - 1, names, version));
        SlotValue xmin = Read(version, isStored: false);
        if (name.Parts[^1] == "ctid")
        {
            BoundExpression[] parts = [.. stored.PrimaryKey.Columns
                .Select(key => Read(names.Columns[stored.IndexOfColumn(key.ColumnId)], isStored: true)), xmin];
            return new FunctionValue(new ResolvedFunction(s_ctid, [.. parts.Select(static part => part.Type)], SqlTypes.Tid), parts);
        }

        if (name.Parts[^1] == "tableoid")
        {
            SqlFunction function = FormFunctions.Of(new TableOidForm())[0];
            return new FunctionValue(new ResolvedFunction(function, function.Arguments, function.Result),
                [new ConstantValue(SqlTypes.Oid, SqlValue.From((long)names.RelationOid)), xmin]);
        }

        if (target.Inserted is not { } inserted)
            throw SqlException.NotSupported("The system column xmax, except in the RETURNING clause of INSERT,", name.Position);

        // The old row, if there is one, has been locked by the transaction that wrote the new one.
        if (names.Version is { IsOld: true })
        {
            return new CaseValue(SqlTypes.Xid, TypeModifier.None, [new NullTestValue(xmin, isNegated: false),
                new ConstantValue(SqlTypes.Xid, SqlValue.Null), Read(target.Columns[^1], isStored: false)]);
        }

        // Only a row that ON CONFLICT has updated has values in EXCLUDED, and a key column is never NULL.
        ConstantValue zero = new(SqlTypes.Xid, SqlValue.From(0L));
        return inserted.Excluded is not { } excluded ? zero : new CaseValue(SqlTypes.Xid, TypeModifier.None,
            [new NullTestValue(Read(excluded.Columns[stored.IndexOfColumn(stored.PrimaryKey.Columns[0].ColumnId)], isStored: true),
                isNegated: false), zero, xmin]);

        SlotValue Read(ScopeColumn column, bool isStored) =>
            scope.Refer(owner, column.Read(isStored ? null : names.Name, name.Position, isStored));
    }

    /// <summary>Derives the conditions on the primary key from <c>ctid = x</c> or <c>ctid = any (x)</c>.</summary>
    /// <returns>Null for any other condition.</returns>
    public static IEnumerable<BoundExpression>? FindKeyConditions(BindContext plan, BoundExpression condition, Func<int, bool> isOwn)
    {
        if (condition is ArrayComparisonValue { IsMembership: true, Operands: [FunctionValue row, var array] } && row.Function == s_ctid)
        {
            // Lists for several columns would be multiplied with each other, so only the first column gets one.
            BoundExpression first = row.Operands[0];
            ResolvedFunction equal = OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, "=", first.Type, first.Type, position: 0);
            return first.Type.IsArray ? [] : [new ArrayComparisonValue(first, PartOf(array, row, 0), equal, isAll: false)];
        }

        return condition is FunctionValue { Operands: [{ Type: var type }, _] } && type == SqlTypes.Tid
            && Comparison.Of(condition, isOwn) is { Symbol: "=", Column: FunctionValue own } pair && own.Function == s_ctid
            ? own.Operands.SkipLast(1).Select((key, i) => plan.Expressions.Equal(key, PartOf(pair.Value, own, i), position: 0)) : null;
    }

    /// <summary>Returns a key column of a ctid, or of each in an array. It is NULL for the ctid of a table with another key.</summary>
    private static FunctionValue PartOf(BoundExpression value, FunctionValue row, int index)
    {
        IReadOnlyList<SqlType> types = row.Resolved.Arguments;
        (SqlType part, bool isArray) = (types[index], value.Type.IsArray);
        SqlFunction function = new()
        {
            Name = "key_of",
            Arguments = [value.Type],
            Result = isArray ? part.Array : part,
            Volatility = Volatility.Stable,
            Bind = _ => (arguments, _) =>
                isArray ? SqlValue.From(SqlArray.Of(part, Array.ConvertAll(arguments[0].Array.Elements, Take))) : Take(arguments[0]),
        };
        return new FunctionValue(new ResolvedFunction(function, function.Arguments, function.Result), [value]);

        SqlValue Take(SqlValue ctid) => !ctid.IsNull && ctid.Record.Types.SequenceEqual(types) ? ctid.Record.Values[index] : SqlValue.Null;
    }

    /// <summary>Finds the table that the name refers to, unless an ordinary column of that name comes first, as of a subquery.</summary>
    private static (Scope, ScopeTable)? FindTable(ColumnReference name, Scope start)
    {
        for (Scope? scope = start; scope is not null; scope = scope.Outer)
        {
            ScopeTable[] found = [.. scope.Tables.Where(table => Scope.IsMeant(table, name.Parts)
                && (table.Version is null || name.Parts.Count > 1) && (HasColumn(table) || IsStored(table.Version?.Target ?? table)))];
            if (found is [var only] && !HasColumn(only))
                return (scope, only);
            if (found.Length > 0)
            {
                return Array.TrueForAll(found, HasColumn) ? null
                    : throw new SqlException(SqlState.AmbiguousColumn, $"column reference \"{name.Parts[^1]}\" is ambiguous",
                        name.Position);
            }
        }

        return null;

        bool HasColumn(ScopeTable table) => table.Columns.Any(column => column.Name == name.Parts[^1]);

        static bool IsStored(ScopeTable table) =>
            table is { Table: not null, Columns: [.., { IsSystem: true }] } or { Columns: [.., { IsSystem: true, Name: "tableoid" }, _] };
    }
}

/// <summary>Marks the target of an INSERT while RETURNING is bound. <paramref name="Excluded"/> is null without DO UPDATE.</summary>
internal sealed record InsertedRows(ScopeTable? Excluded);
