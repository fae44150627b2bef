using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Catalog;

/// <summary>Looks up the operators, aggregates and operator classes of the extensions that one catalog version has.</summary>
internal sealed class InstalledExtensions(CatalogImage catalog)
{
    /// <summary>The extension that every database has from the start. It is not stored.</summary>
    public static Extension PlPgSql { get; } = new(Oids.IdOf(13_560), SystemRelation.PgCatalog, "plpgsql");

    public IEnumerable<(Extension Owner, ExtensionOperatorClass Class, uint Oid)> OperatorClasses => catalog.Defined.Extensions.SelectMany(
        static owner => owner.Code.OperatorClasses, static (owner, each) => (owner, each, BuiltInExtensions.OidOf(each)));

    public Extension? Find(string name) => catalog.Defined.Extensions.FirstOrDefault(each => each.Name == name);

    public ExtensionOperatorClass? FindOperatorClass(string name, string method, IEnumerable<string> schemas) => OperatorClasses
        .FirstOrDefault(each => each.Class.Name == name && each.Class.Method == method && schemas.Contains(each.Owner.Schema)).Class;

    public Extension? OwnerOfOperatorClass(string name, string method) =>
        OperatorClasses.FirstOrDefault(each => each.Class.Name == name && each.Class.Method == method).Owner;

    /// <summary>Returns the type that this catalog has for a template. A built-in type is returned as it is.</summary>
    public SqlType TypeOf(SqlType template) => !template.IsUserDefined ? template
        : template.Element is { } element ? TypeOf(element).Array
        : catalog.Defined.Types.Find(Find(BuiltInExtensions.OwnerOfType(template.Name).Name)!.Schema, template.Name)!;

    /// <summary>Returns the overloads of an operator in some schemas, or in all if <paramref name="schemas"/> is null.</summary>
    public IEnumerable<SqlFunction> GetOperators(string symbol, IReadOnlyList<string>? schemas) =>
        Get(schemas, functions => functions.GetOperators(symbol));

    public IEnumerable<SqlFunction> GetAggregates(string name, IReadOnlyList<string>? schemas) =>
        Get(schemas, functions => functions.GetFunctions(name).Where(static each => each.Kind == FunctionKind.Aggregate));

    private IEnumerable<SqlFunction> Get(IReadOnlyList<string>? schemas, Func<FunctionCatalog, IEnumerable<SqlFunction>> find) =>
        catalog.Defined.Extensions.Where(owner => schemas?.Contains(owner.Schema) != false).SelectMany(
            owner => find(owner.Code.Functions), (owner, template) => template.InstallAs(
                owner.Name, owner.Schema, [.. template.Arguments.Select(TypeOf)], TypeOf(template.Result)));
}
