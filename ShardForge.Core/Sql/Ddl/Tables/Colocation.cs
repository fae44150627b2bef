using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Applies the option <c>colocation</c>: gives a new table its home, and moves tables and sequences to another one.</summary>
internal static class Colocation
{
    public const string Option = "colocation";

    public static bool IsOption(OptionItem option) => option.Name == Option;

    /// <summary>Applies the WITH clause of a new table.</summary>
    public static Table Place(DdlContext context, Table table, IReadOnlyList<OptionItem> options)
    {
        bool? colocation = options.LastOrDefault(IsOption) is { } option ? Parse(option.Value ?? "true") : null;
        return table with
        {
            Options = StorageOptions.Read(options.Where(static each => !IsOption(each))),
            Colocation = colocation,
            Home = context.Homes.ForTable(context.Catalog, colocation),
        };
    }

    /// <summary>Applies SET or RESET of a table's options. If that changes its home, the table is rewritten online (R121).</summary>
    public static async ValueTask<Table> AlterAsync(DdlContext context, Table old, SetOptions set)
    {
        TableChange change = new(context);
        SetOptions others = set with { Options = [.. set.Options.Where(static each => !IsOption(each))] };
        Table table = old with { Options = StorageOptions.Change(old.Options, others) };
        if (set.Options.LastOrDefault(IsOption) is not { } option)
            return change.Replace(old, table);

        table = table with { Colocation = option.Value is null ? null : Parse(option.Value) };
        SlotRange home = context.Homes.ForTable(context.Catalog, table.Colocation);
        if (home == old.Home)
            return change.Replace(old, table);
        return await change.RebuildAsync(old, table with { Home = home, MoveCount = old.MoveCount + 1 }, RowRewrite.Unchanged)
            .ConfigureAwait(false);
    }

    /// <summary>Gives a sequence a new state in its database's home, and deletes the old one in the same commit (R122).</summary>
    public static async ValueTask MoveAsync(DdlContext context, Sequence sequence)
    {
        Timestamp now = await context.Store.Client.TakeTimestampAsync(context.Cancellation).ConfigureAwait(false);
        SequenceState state = await context.Schema.Session.Engine.Sequences.Server
            .SurrenderAsync(SequenceRule.Of(sequence), now, context.Cancellation).ConfigureAwait(false);
        byte[] key = SequenceState.KeyOf(sequence.StateId);
        context.Store.Transaction.Rows.ValidateFrom(key, now, evenUnwritten: false);
        context.Store.WriteDerived(key, value: null);
        context.Change.Restart(sequence, state);
    }

    private static bool Parse(string value) => value.ToUpperInvariant() switch
    {
        "TRUE" or "ON" or "YES" or "1" => true,
        "FALSE" or "OFF" or "NO" or "0" => false,
        _ => throw new SqlException(SqlState.InvalidParameterValue, $"invalid value for boolean option \"{Option}\": {value}"),
    };
}
