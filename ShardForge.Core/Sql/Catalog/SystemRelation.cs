using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

internal sealed record SystemColumn(string Name, SqlType Type, int Modifier, bool IsNotNull);

/// <summary>A system table or view: its columns, which are declared in <c>Relations.txt</c>, and the source of its rows.</summary>
internal sealed class SystemRelation
{
    public const string PgCatalog = "pg_catalog";
    public const string InformationSchema = "information_schema";

    private static readonly Dictionary<(string Schema, string Name), SystemRelation> s_byName =
        ReadAll().ToDictionary(static relation => (relation.Schema, relation.Name));

    private SystemRelation(string schema, string name, uint oid, bool isView, IReadOnlyList<SystemColumn> columns)
    {
        (Schema, Name, Oid, IsView, Columns) = (schema, name, oid, isView, columns);
    }

    public static IReadOnlyCollection<SystemRelation> All => s_byName.Values;

    public string Schema { get; }

    public string Name { get; }

    public uint Oid { get; }

    public bool IsView { get; }

    public IReadOnlyList<SystemColumn> Columns { get; }

    public static bool TryGet(string schema, string name, [NotNullWhen(true)] out SystemRelation? relation) =>
        s_byName.TryGetValue((schema, name), out relation);

    public int IndexOf(string column)
    {
        for (int i = 0; i < Columns.Count; i++)
        {
            if (Columns[i].Name == column)
                return i;
        }

        throw new ArgumentException($"{Schema}.{Name} has no column {column}.", nameof(column));
    }

    /// <remarks>An indented line continues the previous one.</remarks>
    private static IEnumerable<SystemRelation> ReadAll()
    {
        string[]? head = null;
        List<SystemColumn> columns = [];
        foreach (string line in DataFile.ReadLines("Relations.txt").Append(""))
        {
            if (line.StartsWith(' '))
            {
                columns.AddRange(line.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries).Select(ToColumn));
                continue;
            }

            if (head is not null)
            {
                string[] name = head[0].Split('.');
                yield return new SystemRelation(name[0], name[1], DataFile.ToOid(head[1]), head[2] == "v", columns);
            }

            head = line.Split(' ');
            columns = [];
        }
    }

    /// <summary>Parses a column such as <c>name varchar(3)!</c>, where the exclamation mark means NOT NULL.</summary>
    private static SystemColumn ToColumn(string text)
    {
        string[] words = text.Split(' ');
        string[] type = words[1].TrimEnd('!').Split('(', ')');
        if (!SqlTypes.TryGet(type[0], out SqlType? found))
            throw new InvalidOperationException($"Relations.txt has a column of type {type[0]}, which does not exist.");
        int modifier = type.Length == 1 ? TypeModifier.None : int.Parse(type[1], null) + sizeof(int);
        return new SystemColumn(words[0], found, modifier, words[1].EndsWith('!'));
    }
}
