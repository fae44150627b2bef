using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The rows of <c>pg_aggregate</c> for user-defined aggregates.</summary>
internal static class AggregateRelations
{
    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_aggregate"] = new SystemRows<Routine>(static server => server.Objects.Defined.OfType<Routine>()
            .Where(static each => each.IsAggregate))
        {
            IsCached = true,
            ["aggfnoid"] = static aggregate => Number(aggregate.Oid),
            ["aggkind"] = static _ => Letter('n'),
            ["aggtransfn"] = OidOf("sfunc"),
            ["aggfinalfn"] = OidOf("finalfunc"),
            ["aggcombinefn"] = OidOf("combinefunc"),
            ["aggmtransfn"] = OidOf("msfunc"),
            ["aggminvtransfn"] = OidOf("minvfunc"),
            ["aggmfinalfn"] = OidOf("mfinalfunc"),
            ["aggfinalextra"] = static aggregate => Flag(aggregate.FindPart("finalfunc_extra") is not null),
            ["aggmfinalextra"] = static aggregate => Flag(aggregate.FindPart("mfinalfunc_extra") is not null),
            ["aggfinalmodify"] = LetterOf("finalfunc_modify"),
            ["aggmfinalmodify"] = LetterOf("mfinalfunc_modify"),
            ["aggtranstype"] = OidOf("stype"),
            ["aggmtranstype"] = OidOf("mstype"),
            ["aggtransspace"] = SizeOf("sspace"),
            ["aggmtransspace"] = SizeOf("msspace"),
            ["agginitval"] = static aggregate => Text(aggregate.FindPart("initcond")?.Text),
            ["aggminitval"] = static aggregate => Text(aggregate.FindPart("minitcond")?.Text),
        },
    };

    public static Func<Routine, SqlValue> OidOf(string role) => routine =>
        Number(routine.FindPart(role) is not { } part ? 0 : part.Oid != 0 ? part.Oid : BuiltInFunction.Find(part.Text)?.Oid ?? 0);

    private static Func<Routine, SqlValue> LetterOf(string role) => aggregate =>
        Letter(aggregate.FindPart(role)?.Text switch { "shareable" => 's', "read_write" => 'w', _ => 'r' });

    private static Func<Routine, SqlValue> SizeOf(string role) => aggregate =>
        Number(int.Parse(aggregate.FindPart(role)?.Text ?? "0", CultureInfo.InvariantCulture));
}
