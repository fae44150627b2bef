using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// Implements <c>enum_first</c>, <c>enum_last</c> and <c>enum_range</c>. They use the argument's type, so the argument may be NULL.
/// </summary>
internal static class EnumFunctions
{
    public static void AddTo(FunctionCatalog catalog)
    {
        Add("enum_first(anyenum) anyenum", static type => (_, _) => GetEnd(type, 0));
        Add("enum_last(anyenum) anyenum", static type => (_, _) => GetEnd(type, ^1));
        Add("enum_range(anyenum) anyarray", static type => (_, _) => GetRange(type, SqlValue.Null, SqlValue.Null));
        Add("enum_range(anyenum, anyenum) anyarray", static type => (arguments, _) => GetRange(type, arguments[0], arguments[1]));

        void Add(string signature, Func<SqlType, FunctionBody> bind) =>
            catalog.AddBound(signature, types => bind(types[0]), Volatility.Stable, isStrict: false);
    }

    private static SqlValue GetEnd(SqlType type, Index end) => ((EnumFormat)type.Format).Values is { Count: > 0 } values
        ? values[end]
        : throw new SqlException(SqlState.NotInRequiredState, $"enum {type} contains no values");

    private static SqlValue GetRange(SqlType type, SqlValue first, SqlValue last) => SqlValue.From(SqlArray.Of(type,
        [.. ((EnumFormat)type.Format)
            .Values.Where(value => (first.IsNull || value.Integer >= first.Integer) && (last.IsNull || value.Integer <= last.Integer))]));
}
