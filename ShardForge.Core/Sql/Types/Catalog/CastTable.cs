using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Sql.Types.Catalog;

/// <summary>Where a conversion happens by itself; each one may do what those before it may.</summary>
internal enum CastContext
{
    /// <summary>Everywhere.</summary>
    Implicit,

    /// <summary>When a value is stored in a column.</summary>
    Assignment,

    /// <summary>Only where a cast is written.</summary>
    Explicit,
}

/// <summary><paramref name="Body"/>: null: the value is the same in both types.</summary>
internal sealed record SqlCast(SqlType Source, SqlType Target, CastContext Context, FunctionBody? Body,
    Volatility Volatility = Volatility.Immutable)
{
    /// <summary>Of a cast to which the length of the target matters from the begin: 5 as bit(4) is 0101.</summary>
    public Func<SqlValue, int, SqlValue>? ConvertToLength { get; init; }
}

/// <summary>From which type a value becomes one of which other type, and when.</summary>
/// <remarks>Beyond the table, every type turns into text for an assignment, and text into every type by a written cast.</remarks>
internal static class CastTable
{
    private static readonly Dictionary<(uint Source, uint Target), SqlCast> s_casts =
        Casts.All().ToDictionary(cast => (cast.Source.Oid, cast.Target.Oid));

    public static IEnumerable<SqlCast> All => s_casts.Values;

    public static bool TryFind(SqlType source, SqlType target, CastContext context, [NotNullWhen(true)] out SqlCast? cast)
    {
        cast = source == target
            || source == SqlTypes.Unknown ? new SqlCast(source, target, CastContext.Implicit, BodyFromUnknown(source, target))
            : s_casts.GetValueOrDefault((source.Oid, target.Oid)) ?? FindByElements(source, target, context) ?? FindByText(source, target);
        return cast is not null && cast.Context <= context;
    }

    public static bool CanCast(SqlType source, SqlType target, CastContext context) =>
        PolymorphicTypes.Accepts(target, source) || TryFind(source, target, context, out _);

    /// <summary>A literal whose type was not known is a string still.</summary>
    private static FunctionBody? BodyFromUnknown(SqlType source, SqlType target) =>
        source == target ? null : (arguments, context) => target.Format.Parse(arguments[0].Text, context);

    /// <summary>An array becomes another one if its elements do.</summary>
    private static SqlCast? FindByElements(SqlType source, SqlType target, CastContext context)
    {
        if (source.Element is not { } from || target.Element is not { } to || !TryFind(from, to, context, out SqlCast? cast))
            return null;
        return new SqlCast(source, target, cast.Context, (arguments, evaluation) =>
        {
            SqlArray array = arguments[0].Array;
            SqlValue[] elements = new SqlValue[array.Elements.Length];
            for (int i = 0; i < elements.Length; i++)
            {
                SqlValue element = array.Elements[i];
                elements[i] = element.IsNull || cast.Body is null ? element : cast.Body([element], evaluation);
            }

            return SqlValue.From(array with { ElementType = to, Elements = elements });
        }, cast.Volatility);
    }

    private static SqlCast? FindByText(SqlType source, SqlType target)
    {
        if (source.IsPseudo && source != SqlTypes.Record && source != SqlTypes.AnyArray)
            return null;
        if (target.IsString)
            return new SqlCast(source, target, CastContext.Assignment,
                (arguments, context) => SqlValue.From(source.Format.Format(arguments[0], context)), Volatility.Stable);
        return source.IsString && !target.IsPseudo
            ? new SqlCast(source, target, CastContext.Explicit, (arguments, context) => target.Format.Parse(arguments[0].Text, context),
                Volatility.Stable)
            : null;
    }
}
