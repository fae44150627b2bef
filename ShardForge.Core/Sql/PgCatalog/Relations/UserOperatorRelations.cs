using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The rows of <c>pg_operator</c> and <c>pg_cast</c> for user-defined operators and casts.</summary>
internal static class UserOperatorRelations
{
    public const uint CastClass = 2_605, OperatorClass = 2_617;

    private sealed record Entry(Routine Operator, CatalogImage Catalog)
    {
        /// <summary>Returns the OID of the operator with these operands that an option names, or that names this one.</summary>
        public SqlValue Find(string role, IEnumerable<uint> operands) => Number(
            (NameIn(Operator, role) is { } name ? Catalog.Defined.OverloadsOf(name)
                : Catalog.Defined.All.OfType<Routine>().Where(other => other.IsOperator && NameIn(other, role) == Operator.Name))
                ?.FirstOrDefault(other => other.IsOperator && other.InputTypes.SequenceEqual(operands))?.Oid ?? 0);

        private static string? NameIn(Routine named, string role) => named.FindPart(role)?.Text.Split('.')[^1];
    }

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_operator"] = new SystemRows<Entry>(static server =>
            server.Objects.Defined.OfType<Routine>().Where(static each => each.IsOperator).Select(each => new Entry(each, server.Catalog)))
        {
            IsCached = true,
            ["oid"] = static entry => Number(entry.Operator.Oid),
            ["oprname"] = static entry => Text(entry.Operator.Name),
            ["oprnamespace"] = static entry => Number(entry.Catalog.Objects.FindSchema(entry.Operator.Schema)!.Oid),
            ["oprowner"] = static entry => Number(entry.Catalog.Security.OwnerOf(entry.Operator.Oid)),
            ["oprkind"] = static entry => Letter(entry.Operator.Parameters.Count == 2 ? 'b' : 'l'),
            ["oprcanmerge"] = static entry => Flag(entry.Operator.FindPart("merges") is not null),
            ["oprcanhash"] = static entry => Flag(entry.Operator.FindPart("hashes") is not null),
            ["oprleft"] = static entry => Number(entry.Operator.Parameters is [var left, _] ? left.Type : 0),
            ["oprright"] = static entry => Number(entry.Operator.Parameters[^1].Type),
            ["oprresult"] = static entry => Number(entry.Operator.Result),
            ["oprcom"] = static entry => entry.Find("commutator", entry.Operator.InputTypes.Reverse()),
            ["oprnegate"] = static entry => entry.Find("negator", entry.Operator.InputTypes),
            ["oprcode"] = static entry => AggregateRelations.OidOf(Routine.OperatorRole)(entry.Operator),
        },
        ["pg_cast"] = new SystemRows<Routine>(static server => server.Objects.Defined.OfType<Routine>().Where(static each => each.IsCast))
        {
            IsCached = true,
            ["oid"] = static cast => Number(cast.Oid),
            ["castsource"] = static cast => Number(cast.Parameters[0].Type),
            ["casttarget"] = static cast => Number(cast.Result),
            ["castfunc"] = AggregateRelations.OidOf(Routine.CastRole),
            ["castcontext"] = static cast => Letter(cast.FindPart("context")!.Text[0]),
            ["castmethod"] = static cast => Letter(cast.Parts[0] is { Oid: 0, Text: "" } ? 'i' : 'f'),
        },
    };
}
