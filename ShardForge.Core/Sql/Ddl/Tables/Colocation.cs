using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows;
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

    public static bool MayMoveRows(OptionItem option) => option.Name is Option or StorageOptions.PlacedBy;

    /// <summary>Applies the WITH clause of a new table.</summary>
    public static Table Place(DdlContext context, Table table, IReadOnlyList<OptionItem> options)
    {
        bool? colocation = options.LastOrDefault(IsOption) is { } option ? Parse(option.Value ?? "true") : null;
        return table with
        {
            Options = StorageOptions.Read(options.Where(static each => !IsOption(each))),
            Colocation = colocation,
            IsByParent = IsByParent(context.Catalog, table, colocation),
            Home = context.Homes.ForTable(context.Catalog, colocation),
        };
    }

    /// <summary>Applies SET or RESET of a table's options. What that gives other slots is rewritten online (R121).</summary>
    public static async ValueTask<Table> AlterAsync(DdlContext context, Table old, SetOptions set)
    {
        TableChange change = new(context);
        SetOptions others = set with { Options = [.. set.Options.Where(static each => !IsOption(each))] };
        others = old.IsPartitioned ? StorageOptions.RefusePlacement(others) : others;
        Table table = old with { Options = StorageOptions.Change(old.Options, others) };
        if (!set.Options.Any(MayMoveRows))
            return change.Replace(old, table);

        if (set.Options.LastOrDefault(IsOption) is { } option)
        {
            table = Arrange(table with { Colocation = option.Value is null ? null : Parse(option.Value) },
                context.Catalog, context.Homes, context.Change.GetCurrent);
        }

        if (others.Options.Any(MayMoveRows))
        {
            // The option of the primary key would override that of the table.
            TableIndex key = table.PrimaryKey;
            key = key with { Options = [.. key.Options.Where(static each => !StorageOptions.IsPlacement(each))] };
            table = StorageOptions.Place(table with { Indexes = [key, .. table.Indexes.Skip(1)] }, context.Change.GetCurrent);
        }

        return await change.RelocateAsync(old, table).ConfigureAwait(false);
    }

    /// <summary>Returns a table as its own option and that of its database would have it. Nothing is moved.</summary>
    public static Table Arrange(Table table, CatalogImage catalog, Homes homes, Func<long, Table> getTable)
    {
        table = table with { Home = homes.ForTable(catalog, table.Colocation), IsByParent = IsByParent(catalog, table, table.Colocation) };
        return table.IsByParent ? StorageOptions.Place(table, getTable) : table with
        {
            Indexes = [.. table.Indexes.Select(
                index => index.Marks.HasFlag(IndexMarks.BesideParent) ? StorageOptions.Place(table, index) : index)],
        };
    }

    private static bool IsByParent(CatalogImage catalog, Table table, bool? colocation) =>
        colocation is null && !SchemaNames.IsTemporary(table.Schema) && catalog.Databases.Find(catalog.Database) is { IsByParent: true };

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
