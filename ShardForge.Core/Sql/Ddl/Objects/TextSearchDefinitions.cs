using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.TextSearch.Analysis;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>Runs CREATE and ALTER for text search configurations and dictionaries.</summary>
internal sealed class TextSearchDefinitions(DdlContext context)
{
    /// <summary>The expressions that a writer of a table evaluates.</summary>
    public static IEnumerable<string> TextsOf(Table table) =>
    [
        .. table.Columns.Select(static column => column.Default ?? column.Generated).OfType<string>(),
        .. table.Checks.Select(static check => check.Condition), .. table.Indexes.SelectMany(static index => index.Expressions),
    ];

    public async ValueTask CreateAsync(CreateTextSearch create)
    {
        (long id, string schema) = (context.Change.TakeId(), context.SchemaOf(create.Name));
        TextSearchObject created = create.Kind == ObjectKind.TextSearchDictionary
            ? WithOptions(new TextSearchDictionary(id, schema, create.Name.Name, GetTemplate(create.Options)),
                create.Options.Where(static each => each.Name != "template"))
            : new TextSearchConfiguration(id, schema, create.Name.Name) { Mappings = GetMappings(create.Options) };
        RequireFree(created, isNew: true);
        Put(created);
        context.Change.Finish();
    }

    // PostgreSQL leaves the check of a new name to a unique index of its catalog.
    public void RequireFree(TextSearchObject item, bool isNew = false)
    {
        NamedObject named = NamedObject.Of(item);
        if (context.Finder.Find(named.Kind, new ObjectName(0, item.Schema, item.Name)) is not null)
        {
            throw new SqlException(isNew ? SqlState.UniqueViolation : SqlState.DuplicateObject,
                $"{NamedObject.WordOf(named.Kind)} \"{item.Name}\" already exists in schema \"{item.Schema}\"");
        }
    }

    public void Alter(NamedObject target, AlterAction action)
    {
        // The entries of a row are found by computing them again, so they would stay behind when the row is deleted.
        if (new DependencyGraph(context).FindDependents([target]).Find(static each => each.Item.Removal is Drop).Item is { } index)
        {
            throw new SqlException(SqlState.FeatureNotSupported, $"cannot alter {target} because {index.Description} depends on it")
            {
                Hint = "Drop the index first, and create it again afterwards.",
            };
        }

        Put((target.Definition, action) switch
        {
            (TextSearchDictionary dictionary, SetDictionaryOptions set) => WithOptions(
                dictionary with
                {
                    Options = [.. dictionary.Options.ExceptBy(set.Options.Select(static each => each.Name), static each => each.Name)],
                },
                set.Options.Where(static each => each.Value is not null)),
            (TextSearchConfiguration configuration, _) =>
                configuration with { Mappings = Change(configuration.Mappings.ToBuilder(), action) },
            _ => throw SqlException.NotSupported("This form of ALTER TEXT SEARCH", action.Position),
        });
    }

    /// <summary>Returns the OIDs of the objects that a configuration or a dictionary depends on.</summary>
    public static IEnumerable<uint> NeedsOf(TextSearchObject item, CatalogImage catalog) => item switch
    {
        TextSearchConfiguration configuration => configuration.Dictionaries.Where(static oid => oid >= Oids.FirstUserOid),
        TextSearchDictionary dictionary when catalog.Extensions.Find(dictionary.Template) is { } extension => [extension.Oid],
        _ => [],
    };

    private void Put(TextSearchObject item)
    {
        context.Change.UsedObjects.UnionWith(NeedsOf(item, context.Catalog));
        context.Change.Put(item);
    }

    private string GetTemplate(IReadOnlyList<TextSearchOption> options)
    {
        ObjectName name = options.LastOrDefault(static each => each.Name == "template")?.Value
            ?? throw new SqlException(SqlState.InvalidObjectDefinition, "text search template is required");
        return name switch
        {
            { Schema: null or SystemRelation.PgCatalog, Name: TextSearchDictionary.Simple or TextSearchDictionary.Snowball } => name.Name,
            { Schema: null or SystemRelation.PgCatalog, Name: "ispell" or "synonym" or "thesaurus" } =>
                throw SqlException.NotSupported($"The text search template {name.Name}, which reads files on the server,", name.Position),
            { Name: TextSearchDictionary.Unaccent } when context.Catalog.Extensions.Find(name.Name) is { } extension
                && context.CreatePlan().SchemasOf(name).Contains(extension.Schema, StringComparer.Ordinal) => name.Name,
            _ => throw new SqlException(SqlState.UndefinedObject, $"text search template \"{name}\" does not exist"),
        };
    }

    private static TextSearchDictionary WithOptions(TextSearchDictionary dictionary, IEnumerable<TextSearchOption> added)
    {
        dictionary = dictionary with
        {
            Options = [.. dictionary.Options, .. added.Select(static each => (each.Name, ValueOf(each).ToString()))],
        };
        _ = dictionary.CreateLexizer();
        return dictionary;
    }

    private static ObjectName ValueOf(TextSearchOption option) =>
        option.Value ?? throw new SqlException(SqlState.SyntaxError, $"{option.Name} requires a parameter");

    private ImmutableSortedDictionary<TokenType, uint[]> GetMappings(IReadOnlyList<TextSearchOption> options)
    {
        if (options.FirstOrDefault(static each => each.Name is not ("parser" or "copy")) is { } unknown)
            throw new SqlException(SqlState.SyntaxError, $"text search configuration parameter \"{unknown.Name}\" not recognized");
        if (options.Any(each => each.Name != options[0].Name))
            throw new SqlException(SqlState.SyntaxError, "cannot specify both PARSER and COPY options");
        ObjectName source = ValueOf(options[^1]);
        if (options[0].Name == "copy")
            return ((TextSearchConfiguration)context.Finder.Get(ObjectKind.TextSearchConfiguration, source).Definition!).Mappings;
        return source is { Schema: null or SystemRelation.PgCatalog, Name: "default" } ? ImmutableSortedDictionary<TokenType, uint[]>.Empty
            : throw new SqlException(SqlState.UndefinedObject, $"text search parser \"{source}\" does not exist");
    }

    private ImmutableSortedDictionary<TokenType, uint[]> Change(
        ImmutableSortedDictionary<TokenType, uint[]>.Builder mappings, AlterAction action)
    {
        if (action is SetMapping set)
        {
            (TokenType[] types, uint[] chain) = (TypesOf(set.Tokens), [.. set.Dictionaries.Select(OidOf)]);
            foreach (TokenType type in types)
            {
                mappings[type] = !set.IsNew || !mappings.ContainsKey(type) ? chain
                    : throw new SqlException(SqlState.UniqueViolation,
                        $"mapping for token type \"{TokenTypes.AliasOf(type)}\" already exists");
            }
        }
        else if (action is ReplaceDictionary replace)
        {
            (TokenType[] types, uint old, uint next) = (TypesOf(replace.Tokens), OidOf(replace.Old), OidOf(replace.New));
            foreach (TokenType type in mappings.Keys.Where(type => types.Length == 0 || types.Contains(type)).ToArray())
                mappings[type] = Array.ConvertAll(mappings[type], oid => oid == old ? next : oid);
        }
        else if (action is DropMapping drop)
        {
            foreach (string alias in TypesOf(drop.Tokens).Where(type => !mappings.Remove(type)).Select(TokenTypes.AliasOf))
                context.Skip(new SqlException(SqlState.UndefinedObject, $"mapping for token type \"{alias}\" does not exist"),
                    drop.IfExists);
        }

        return mappings.ToImmutable();
    }

    private uint OidOf(ObjectName dictionary) => context.Finder.Get(ObjectKind.TextSearchDictionary, dictionary).Oid;

    private static TokenType[] TypesOf(IReadOnlyList<string> aliases) => [.. aliases.Distinct(StringComparer.Ordinal).Select(static alias =>
        TokenTypes.All.FirstOrDefault(type => TokenTypes.AliasOf(type) == alias) is not TokenType.None and var found ? found
            : throw new SqlException(SqlState.InvalidParameterValue, $"token type \"{alias}\" does not exist"))];
}
