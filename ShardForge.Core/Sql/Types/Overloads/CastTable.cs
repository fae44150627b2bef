using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Types.Contrib;

namespace ShardForge.Sql.Types.Overloads;

/// <summary>The contexts in which a cast is applied. Each context also allows the casts of the contexts before it.</summary>
internal enum CastContext
{
    /// <summary>Applied automatically in any expression.</summary>
    Implicit,

    /// <summary>Applied automatically when a value is stored in a column.</summary>
    Assignment,

    /// <summary>Applied only by an explicit cast.</summary>
    Explicit,
}

/// <summary>A cast between two types. <paramref name="Body"/> is null if the types are binary-coercible.</summary>
internal sealed record SqlCast(SqlType Source, SqlType Target, CastContext Context, FunctionBody? Body,
    Volatility Volatility = Volatility.Immutable)
{
    /// <summary>
    /// The conversion for a cast that needs the target's length, as in <c>5::bit(4)</c>, which is 0101. Null for other casts.
    /// </summary>
    public Func<SqlValue, int, SqlValue>? ConvertToLength { get; init; }

    /// <summary>Whether the cast changes only the collation.</summary>
    public bool IsCollation { get; init; }
}

/// <summary>Finds the cast between two types that is allowed in a context.</summary>
/// <remarks>
/// Besides the listed casts there are I/O conversions: every type has an assignment cast to text, and text has an explicit cast to every
/// type.
/// </remarks>
internal static class CastTable
{
    private static readonly Dictionary<(uint Source, uint Target), SqlCast> s_casts =
        Casts.All().Concat(BuiltInExtensions.All.SelectMany(static each => each.Casts))
            .ToDictionary(cast => (cast.Source.Oid, cast.Target.Oid));

    [ThreadStatic]
    private static IReadOnlySet<(uint Source, uint Target)>? s_defined;

    public static bool TryFind(SqlType source, SqlType target, CastContext context, [NotNullWhen(true)] out SqlCast? cast)
    {
        cast = source == target
            || source == SqlTypes.Unknown ? new SqlCast(source, target, CastContext.Implicit, BodyFromUnknown(source, target))
            : FindListed(source, target) ?? FindByElements(source, target, context) ?? FindByText(source, target);
        return cast is not null && cast.Context <= context;
    }

    public static bool CanCast(SqlType source, SqlType target, CastContext context) =>
        PolymorphicTypes.Accepts(target, source) || TryFind(source, target, context, out _)
        || s_defined?.Contains((source.Oid, target.Oid)) == true;

    public static bool HasDefined => s_defined is not null;

    /// <summary>Makes <see cref="CanCast"/> count a catalog's user-defined implicit casts on this thread, until the scope ends.</summary>
    public static Scope Include(IReadOnlySet<(uint Source, uint Target)>? defined)
    {
        Scope scope = new(s_defined);
        s_defined = defined;
        return scope;
    }

    internal readonly ref struct Scope(IReadOnlySet<(uint Source, uint Target)>? outer)
    {
        public void Dispose() => s_defined = outer;
    }

    // The casts of an extension are listed for its templates. They need no check that it is installed, since its types exist only then.
    public static SqlCast? FindListed(SqlType source, SqlType target) =>
        s_casts.GetValueOrDefault(((source.Template ?? source).Oid, (target.Template ?? target).Oid)) is not { } cast ? null
        : (source.Template ?? target.Template) is null ? cast : cast with { Source = source, Target = target };

    /// <summary>Returns the conversion of an untyped literal, which is parsed from its text.</summary>
    private static FunctionBody? BodyFromUnknown(SqlType source, SqlType target) =>
        source == target ? null : (arguments, context) => target.Format.Parse(arguments[0].Text, context);

    /// <summary>Returns an array cast if the element types have a cast.</summary>
    private static SqlCast? FindByElements(SqlType source, SqlType target, CastContext context)
    {
        if (source.Element is not { } from || target.Element is not { } to || !TryFind(from, to, context, out SqlCast? cast))
            return null;

        // Otherwise the operators of oidvector would compete with those of arrays.
        CastContext allowed = target == SqlTypes.OidVector && cast.Context == CastContext.Implicit ? CastContext.Assignment : cast.Context;
        return new SqlCast(source, target, allowed, (arguments, evaluation) =>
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
        if (source.IsPseudo && source != SqlTypes.Record && source != SqlTypes.AnyArray && source != SqlTypes.CString
            && source != SqlTypes.Void)
        {
            return null;
        }

        if (target.IsString)
            return new SqlCast(source, target, CastContext.Assignment,
                (arguments, context) => SqlValue.From(source.Format.Format(arguments[0], context)), Volatility.Stable);
        return source.IsString && (!target.IsPseudo || target == SqlTypes.CString)
            ? new SqlCast(source, target, CastContext.Explicit, (arguments, context) => target.Format.Parse(arguments[0].Text, context),
                Volatility.Stable)
            : null;
    }
}
