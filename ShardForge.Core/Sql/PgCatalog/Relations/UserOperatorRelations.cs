using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The rows of <c>pg_operator</c> and <c>pg_cast</c> for user-defined operators and casts.</summary>
internal static class UserOperatorRelations
{
    public const uint CastClass = 2_605, OperatorClass = 2_617;

    private const string Commutator = "commutator", Negator = "negator";

    /// <summary>An operator, or a shell: one that is only named as the commutator or negator of <paramref name="Operator"/>.</summary>
    private sealed record Entry(uint Oid, string Schema, string Name, uint[] Operands, Routine Operator, CatalogImage Catalog)
    {
        public Routine? Defined => Oid == Operator.Oid ? Operator : null;

        public Dictionary<string, long> Links { get; } = [];
    }

    private static List<Entry> Read(ServerView server)
    {
        List<Entry> entries = [.. server.Objects.Defined.OfType<Routine>().Where(static each => each.IsOperator)
            .Select(each => new Entry(each.Oid, each.Schema, each.Name, [.. each.InputTypes], each, server.Catalog))];
        foreach (Entry entry in entries.ToArray())
        {
            // An operator has neither an array type nor a row type, so its shells can take those oids.
            Link(entry, Commutator, [.. entry.Operator.InputTypes.Reverse()], entry.Oid | UserTypes.ArrayBit);
            Link(entry, Negator, entry.Operands, entry.Oid | CatalogTypes.RowBit);
        }

        return entries;

        void Link(Entry entry, string role, uint[] operands, uint shell)
        {
            if (entry.Operator.FindPart(role)?.Text.Split('.') is not [.. var qualifier, var name])
                return;
            string schema = qualifier is [var written] && server.Catalog.HasSchema(written) ? written : entry.Schema;
            Entry? other = entries.Where(each => each.Name == name && each.Operands.SequenceEqual(operands))
                .MinBy(each => each.Schema != schema);
            long? builtIn = other is null ? BuiltInOperator.FindOid(name, operands) : null;
            if (other is null && builtIn is null)
                entries.Add(other = new Entry(shell, schema, name, operands, entry.Operator, entry.Catalog));
            entry.Links[role] = builtIn ?? other!.Oid;
            other?.Links.TryAdd(role, entry.Oid);
        }
    }

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_operator"] = new SystemRows<Entry>(Read)
        {
            IsCached = true,
            ["oid"] = static entry => Number(entry.Oid),
            ["oprname"] = static entry => Text(entry.Name),
            ["oprnamespace"] = static entry => Number(entry.Catalog.Objects.FindSchema(entry.Schema)!.Oid),
            ["oprowner"] = static entry => Number(entry.Catalog.Security.OwnerOf(entry.Operator.Oid)),
            ["oprkind"] = static entry => Letter(entry.Operands.Length == 2 ? 'b' : 'l'),
            ["oprcanmerge"] = static entry => Flag(entry.Defined?.FindPart("merges") is not null),
            ["oprcanhash"] = static entry => Flag(entry.Defined?.FindPart("hashes") is not null),
            ["oprleft"] = static entry => Number(entry.Operands is [var left, _] ? left : 0),
            ["oprright"] = static entry => Number(entry.Operands[^1]),
            ["oprresult"] = static entry => Number(entry.Defined?.Result ?? 0),
            ["oprcom"] = static entry => Number(entry.Links.GetValueOrDefault(Commutator)),
            ["oprnegate"] = static entry => Number(entry.Links.GetValueOrDefault(Negator)),
            ["oprcode"] = static entry => entry.Defined is { } own ? AggregateRelations.OidOf(Routine.OperatorRole)(own) : Number(0),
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
