using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;

namespace ShardForge.Sql.Catalog;

/// <summary>Looks up collations in one catalog version: the predefined ones, one for each locale of ICU, and those of users.</summary>
internal sealed class CatalogCollations(CatalogImage catalog)
{
    private const string IcuSuffix = "-x-icu";
    private const uint FirstIcuOid = 13_600;

    private static readonly CollationDefinition[] s_fixed =
    [
        Predefine("default", Collation.Default), Predefine("C", new(950, CollationProvider.Libc, "C")),
        Predefine("POSIX", new(951, CollationProvider.Libc, "POSIX")), Predefine("ucs_basic", new(962, CollationProvider.Libc, "C")),
        Predefine("unicode", new(963, CollationProvider.Icu, "und")), Predefine("C.utf8", new(964, CollationProvider.Libc, "C.utf8")),
        Predefine("C.UTF-8", new(965, CollationProvider.Libc, "C.UTF-8")),
    ];

    // ICU is loaded only when one of these is asked for.
    private static readonly Lazy<CollationDefinition[]> s_ofLocales = new(static () => [.. (Icu.Instance?.Locales ?? []).Select(
        static (locale, i) => Predefine(locale + IcuSuffix, new(0, CollationProvider.Icu, locale)) with
        {
            Id = Oids.IdOf(FirstIcuOid + (uint)i),
        })]);

    public IEnumerable<CollationDefinition> All => s_fixed.Concat(catalog.Defined.Collations).Concat(OfLocales());

    public CollationDefinition? Find(uint oid) => All.FirstOrDefault(each => each.Oid == oid);

    /// <summary>Returns the current name of a collation that a column or type has.</summary>
    public CollationDefinition Describe(Collation collation) => collation.Oid != 0 ? Find(collation.Oid)!
        : OfLocales().FirstOrDefault(each => each.Rules == collation) ?? Predefine(collation.Locale + IcuSuffix, collation);

    public CollationDefinition? Find(ObjectName name, IEnumerable<string> schemas) =>
        (name.Schema is not (null or SystemRelation.PgCatalog) ? null
            : (name.Name.EndsWith(IcuSuffix, StringComparison.Ordinal) ? s_ofLocales.Value : s_fixed)
                .FirstOrDefault(each => each.Name == name.Name))
        ?? schemas.SelectMany(schema => catalog.Defined.Collations.Where(each => each.Schema == schema && each.Name == name.Name))
            .FirstOrDefault();

    /// <summary>Returns the error for a name that was not found.</summary>
    public static SqlException Missing(ObjectName name)
    {
        if (name.Name is "pg_c_utf8" or "pg_unicode_fast")
            return SqlException.NotSupported($"The collation {name.Name}", name.Position);
        if (name.Name.EndsWith(IcuSuffix, StringComparison.Ordinal))
            _ = Icu.Required;
        return name is { Schema: null or SystemRelation.PgCatalog, Name: [>= 'a' and <= 'z', _, '_', >= 'A' and <= 'Z', ..] }
            ? OfOperatingSystem(name.Name).At(name.Position)
            : new SqlException(SqlState.UndefinedObject, $"collation \"{name}\" for encoding \"UTF8\" does not exist", name.Position);
    }

    public static SqlException OfOperatingSystem(string locale) =>
        new(SqlState.FeatureNotSupported, $"The operating system's locale \"{locale}\" is not supported")
        {
            Hint = "Use an ICU collation, such as \"en-US-x-icu\".",
        };

    private static IEnumerable<CollationDefinition> OfLocales()
    {
        foreach (CollationDefinition each in s_ofLocales.Value)
            yield return each;
    }

    private static CollationDefinition Predefine(string name, Collation rules) =>
        new(Oids.IdOf(rules.Oid), SystemRelation.PgCatalog, name, rules, Version: null);
}
