using System.Text;
using System.Text.RegularExpressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Simulation;

/// <summary>Finds the keys that a problem about SQL rows is about, and names them for the <see cref="Chronicle"/>.</summary>
/// <remarks>
/// The tables in question are those that the problem names, or else those of the last query that the failing process got an answer to. If
/// the problem has a number with which a key of theirs begins, as in "Order 17 has no lines", only those rows are in question.
/// </remarks>
internal static class TableRows
{
    private static readonly Dictionary<long, Table> s_tables = [];
    private static readonly List<(SimulatedProcess Process, string Text)> s_queries = [];

    public static void Reset()
    {
        s_tables.Clear();
        s_queries.Clear();
    }

    [Hook(typeof(TableStorage), ".ctor", Kind = HookKind.Observes)]
    public static void NoteTable(object storage, Table table)
    {
        if (Chronicle.IsKept && !table.IsSystemTable)
            s_tables[table.StorageId] = table;
    }

    /// <summary>Notes that the running process has got the answer to some queries.</summary>
    public static void NoteAnswer(Query[] batch)
    {
        if (Chronicle.IsKept)
            s_queries.AddRange(batch.Select(static query => (Scheduler.Current.Process, query.Text)));
    }

    /// <param name="keys">All keys that have a history, in Latin-1.</param>
    /// <param name="words">The words of the problem.</param>
    /// <param name="failing">The process that has found it.</param>
    public static string[] FindInQuestion(IEnumerable<string> keys, HashSet<string> words, SimulatedProcess failing)
    {
        HashSet<string> names = [.. s_tables.Values.Select(static table => table.Name)];
        HashSet<string> tables = s_queries.Where(query => query.Process == failing)
            .Select(static query => Regex.Split(query.Text, @"\W+").AsEnumerable()).Append(words)
            .Select(each => each.Where(names.Contains).ToHashSet(StringComparer.Ordinal))
            .LastOrDefault(static each => each.Count > 0) ?? [];
        (string Key, Row? Row)[] rows = [.. keys.Select(static key => (key, Row: Decode(key)))
            .Where(each => each.Row is not null && tables.Contains(each.Row.Table.Name))];
        (string Key, Row? Row)[] named = Array.FindAll(rows, each => each.Row!.Number is { } number && words.Contains($"{number}"));
        return Array.ConvertAll(named.Length > 0 ? named : rows, static each => each.Key);
    }

    /// <summary>Returns a name such as <c>orders_pkey(17)</c>, or null if the key belongs to no user's table.</summary>
    public static string? Describe(string key) => Decode(key) is { } row
        ? $"{row.Index?.Name ?? row.Table.Name}({$"{row.Number} {row.Rest}".Trim()})" : null;

    private static Row? Decode(string text)
    {
        byte[] key = Encoding.Latin1.GetBytes(text);
        if (NamespaceKey.NamespaceOf(key) != KeyNamespace.Tables)
            return null;
        ReadOnlySpan<byte> rest = NamespaceKey.BytesOf(key);
        if (!s_tables.TryGetValue(KeyEncoding.ReadInteger(ref rest), out Table? table))
            return null;
        if (table.Indexes.FirstOrDefault(each => SqlLeftovers.IsIn(key, IndexLayout.PrefixOf(table, each))) is not { } index)
            return new(table, Index: null, Number: null, Convert.ToHexString(rest));
        KeyEncoding.ReadInteger(ref rest);
        bool isNumbered = index is { IsPrimary: true, Columns: [{ IsDescending: false, Expression: null } first, ..] }
            && table.Columns[table.IndexOfColumn(first.ColumnId)].Type is var type && (type == SqlTypes.Int4 || type == SqlTypes.Int8);
        return new(table, index, isNumbered ? KeyEncoding.ReadInteger(ref rest) : null, Convert.ToHexString(rest));
    }

    private sealed record Row(Table Table, TableIndex? Index, long? Number, string Rest);
}
