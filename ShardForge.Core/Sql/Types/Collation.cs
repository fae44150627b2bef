using System.Globalization;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types;

/// <summary>The values are the letters of <c>pg_collation.collprovider</c>.</summary>
internal enum CollationProvider
{
    Libc = 'c',
    Default = 'd',
    Icu = 'i',

    /// <summary>Stands for a collation that must not be used; see <see cref="Collation.Refusal"/>.</summary>
    None = 'x',
}

/// <summary>The rules by which text is compared. They never change, so a column stores them and needs no lookup.</summary>
/// <remarks>
/// <paramref name="Oid"/> is 0 for a name such as <c>de-x-icu</c>, whose OID depends on the locales of the node's ICU. A libc collation has
/// the locale C, POSIX or C.UTF-8, all of which order by code point, as the default does.
/// </remarks>
internal sealed record Collation(uint Oid, CollationProvider Provider, string Locale, bool IsDeterministic = true)
{
    public static Collation Default { get; } = new(100, CollationProvider.Default, "") { Name = "default" };

    /// <summary>The collation of an expression whose inputs have different implicit collations, such as <c>german || french</c>.</summary>
    public static Collation Indeterminate { get; } = Refusing("", static () => new SqlException(
        SqlState.IndeterminateCollation, "could not determine which collation to use for string comparison")
    {
        Hint = "Use the COLLATE clause to set the collation explicitly.",
    });

    /// <summary>The name under which the collation was looked up. It is null in a stored one, which may have been renamed since.</summary>
    public string? Name { get; init; }

    /// <summary>Like <see cref="Name"/>, and also null for a predefined collation.</summary>
    public string? Schema { get; init; }

    /// <summary>Creates the error that every comparison raises.</summary>
    public Func<SqlException>? Refusal { get; private init; }

    /// <summary>Whether text is ordered by its bytes.</summary>
    public bool IsBinary => Provider is CollationProvider.Libc or CollationProvider.Default;

    /// <summary>Whether only ASCII characters are letters and have a case.</summary>
    public bool IsAscii => Provider == CollationProvider.Libc && Locale is "C" or "POSIX";

    public bool IsUserDefined => Oid >= Oids.FirstUserOid;

    public static Collation Refusing(string key, Func<SqlException> error) => new(0, CollationProvider.None, key) { Refusal = error };

    /// <summary>Whether text has the same order, and the same keys, under both. Null stands for the default.</summary>
    public static bool HaveSameOrder(Collation? left, Collation? right) =>
        left == right || (left is null or { IsBinary: true } && right is null or { IsBinary: true });

    /// <summary>Returns the form that the catalog stores, such as <c>16390 i n und-u-ks-level2</c>.</summary>
    public static SqlValue Store(Collation? collation) => collation is not var (oid, provider, locale, isDeterministic) ? SqlValue.Null
        : SqlValue.From(string.Create(CultureInfo.InvariantCulture, $"{oid} {(char)provider} {(isDeterministic ? 'd' : 'n')} {locale}"));

    public static Collation? Load(SqlValue stored) =>
        stored.IsNull || stored.Text.Split(' ', 4) is not [var oid, var kind, var ties, var locale]
        ? null : new Collation(uint.Parse(oid, CultureInfo.InvariantCulture), (CollationProvider)kind[0], locale, ties == "d");

    /// <summary>Stores the collations of a list of columns. It is NULL if none has one, which is what older builds write.</summary>
    public static SqlValue StoreAll(IEnumerable<Collation?> collations) =>
        collations.Any(static each => each is not null) ? Cell.Array(SqlTypes.Text, collations.Select(Store)) : SqlValue.Null;

    public static Collation? LoadAt(SqlValue stored, int index) => stored.IsNull ? null : Load(stored.Array.Elements[index]);

    public bool Equals(Collation? other) => other is not null && (Oid, Provider, Locale) == (other.Oid, other.Provider, other.Locale);

    public override int GetHashCode() => HashCode.Combine(Oid, Locale);

    public override string ToString() => Name ?? Locale;
}

/// <summary>A collation with its name. <paramref name="Version"/> is the version that ICU reported when it was created.</summary>
internal sealed record CollationDefinition(long Id, string Schema, string Name, Collation Rules, string? Version)
    : SchemaObject(Id, Schema, Name);
