using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE COLLATION and ALTER COLLATION … REFRESH VERSION.</summary>
internal sealed class CollationDefinitions(DdlContext context)
{
    public void Create(CreateCollation create)
    {
        string schema = context.SchemaOf(create.Name);
        Dictionary<string, string> options = Read(create);
        Collation rules = create.Source is { } source ? Copy(source) : Define(options);
        if (context.Catalog.Collations.Find(create.Name with { Schema = schema }, [schema]) is not null)
        {
            context.Skip(Duplicate(create.Name.Name), create.IfNotExists);
            return;
        }

        long id = context.Change.TakeId();
        string? actual = VersionOf(rules);
        context.Change.Put(new CollationDefinition(
            id, schema, create.Name.Name, rules with { Oid = Oids.Of(id) }, options.GetValueOrDefault("version") ?? actual));
    }

    public void Refresh(CollationDefinition collation)
    {
        string? version = VersionOf(collation.Rules);
        context.Notice(version == collation.Version
            ? "version has not changed" : $"changing version from {collation.Version} to {version}");
        context.Change.Put(collation with { Version = version });
    }

    public static SqlException Duplicate(string name) => new(SqlState.DuplicateObject, $"collation \"{name}\" already exists");

    /// <summary>Returns the version that this node's ICU reports, or null for another provider.</summary>
    public static string? VersionOf(Collation rules) =>
        rules.Provider == CollationProvider.Icu ? IcuCollator.Of(rules.Locale).Version : null;

    private static Dictionary<string, string> Read(CreateCollation create)
    {
        Dictionary<string, string> options = new(StringComparer.Ordinal);
        foreach (OptionItem option in create.Options)
        {
            if (option.Name is not ("locale" or "lc_collate" or "lc_ctype" or "provider" or "deterministic" or "version" or "rules"))
                throw new SqlException(SqlState.SyntaxError, $"collation attribute \"{option.Name}\" not recognized", option.Position);
            string value = option.Value ?? (option.Name == "deterministic" ? "true"
                : throw new SqlException(SqlState.SyntaxError, $"{option.Name} requires a parameter"));
            if (!options.TryAdd(option.Name, value))
                throw Conflicting();
        }

        return (create.Source is not null && options.Count > 0)
            || (options.ContainsKey("locale") && (options.ContainsKey("lc_collate") || options.ContainsKey("lc_ctype")))
                ? throw Conflicting() : options;

        static SqlException Conflicting() => new(SqlState.SyntaxError, "conflicting or redundant options");
    }

    private Collation Copy(ObjectName source) =>
        ((CollationDefinition)context.Finder.Get(ObjectKind.Collation, source).Definition!).Rules is var rules && rules != Collation.Default
            ? rules : throw Invalid("collation \"default\" cannot be copied");

    private Collation Define(Dictionary<string, string> options)
    {
        string provider = options.GetValueOrDefault("provider", "libc");
        bool isDeterministic = options.GetValueOrDefault("deterministic", "true").ToUpperInvariant() switch
        {
            "TRUE" or "ON" or "1" => true,
            "FALSE" or "OFF" or "0" => false,
            _ => throw new SqlException(SqlState.SyntaxError, "deterministic requires a Boolean value"),
        };
        if (provider.Equals("icu", StringComparison.OrdinalIgnoreCase))
        {
            string locale = Require("locale");
            if (options.ContainsKey("rules"))
                throw SqlException.NotSupported("A collation with its own rules");
            string tag = locale.Length <= Icu.LocaleLengthMax && Ascii.IsValid(locale) ? Icu.Required.ToLanguageTag(locale) ?? locale
                : throw new SqlException(SqlState.InvalidParameterValue, $"could not convert locale name \"{locale}\" to language tag");
            if (tag != locale)
                context.Notice($"using standard form \"{tag}\" for ICU locale \"{locale}\"");
            return new Collation(0, CollationProvider.Icu, tag, isDeterministic);
        }

        if (provider.Equals("builtin", StringComparison.OrdinalIgnoreCase))
            throw SqlException.NotSupported("The collation provider builtin");
        if (!provider.Equals("libc", StringComparison.OrdinalIgnoreCase))
            throw Invalid($"unrecognized collation provider: {provider}");
        string order = options.GetValueOrDefault("locale") ?? Require("lc_collate");
        string classes = options.GetValueOrDefault("locale") ?? Require("lc_ctype");
        if (!isDeterministic)
            throw new SqlException(SqlState.FeatureNotSupported, "nondeterministic collations not supported with this provider");
        if (options.ContainsKey("rules"))
            throw Invalid("ICU rules cannot be specified unless locale provider is ICU");
        return Array.Find([order, classes], static each => each is not ("C" or "POSIX" or "C.utf8" or "C.UTF-8")) is { } other
            ? throw CatalogCollations.OfOperatingSystem(other) : new Collation(0, CollationProvider.Libc, classes);

        string Require(string name) => options.GetValueOrDefault(name) ?? throw Invalid($"parameter \"{name}\" must be specified");
    }

    private static SqlException Invalid(string message) => new(SqlState.InvalidObjectDefinition, message);
}
