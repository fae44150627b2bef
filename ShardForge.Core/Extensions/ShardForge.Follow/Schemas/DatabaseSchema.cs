using System.IO.Hashing;
using System.Text;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Schemas;

internal sealed record Column(int Number, string Name, string Type, uint TypeId, int TypeModifier)
{
    /// <summary>Null, or <c>s</c> for a stored and <c>v</c> for a virtual generated column.</summary>
    public string? Generated { get; init; }

    public bool IsAlwaysIdentity { get; init; }

    public bool IsNotNull { get; init; }

    public string? Default { get; init; }

    /// <summary>Whether the rows that existed when the column was added are null in it, unless the table was rewritten.</summary>
    public bool BeginsAsNull { get; init; }

    public string Sql => Link.Quote(Name);
}

/// <summary>A unique or exclusion constraint. <c>Columns</c> is null unless it identifies a row at every moment.</summary>
internal sealed record UniqueIndex(bool IsPrimary, bool IsReplicaIdentity, bool IsDeferrable, int[]? Columns);

/// <summary>Tells <c>alter column … type … using</c>, which changes rows without sending them, from TRUNCATE and VACUUM FULL.</summary>
/// <param name="Number">Changes when the table is rewritten.</param>
/// <param name="Columns">Changes when a column's definition is written, even with the same type. Only PostgreSQL tells that.</param>
internal sealed record TableFile(string Number, string? Columns)
{
    public static TableFile Parse(string text) =>
        text.Split('/') is [string number, string columns] ? new(number, columns) : new(text, null);

    public bool MayBeConvertedSince(TableFile before) => Number != before.Number && before.Columns is not null && Columns != before.Columns;

    /// <summary>Whether the table was rewritten on a server that does not tell why.</summary>
    public bool HidesConversionSince(TableFile before) => Number != before.Number && Columns is null;

    public override string ToString() => Columns is null ? Number : $"{Number}/{Columns}";
}

/// <summary>A table, a sequence or a materialized view.</summary>
internal sealed class Relation(string?[] row)
{
    public uint Id { get; } = uint.Parse(row[0]!);

    public string Name { get; } = $"{row[1]}.{row[2]}";

    public string Sql { get; } = $"{Link.Quote(row[1]!)}.{Link.Quote(row[2]!)}";

    public char Kind { get; } = row[3]![0];

    public bool IsLogged { get; } = row[4] == "p";

    public char ReplicaIdentity { get; } = row[5]![0];

    public TableFile File { get; set; } = new(row[6] ?? "", Columns: null);

    public long RowsExpected { get; } = Math.Max(0, long.Parse(row[7]!));

    public bool HasRules { get; } = row[8] == "t";

    public bool IsPopulated { get; } = row[9] == "t";

    /// <summary>The name as it stands in a default that calls <c>nextval</c>.</summary>
    public string Regclass { get; } = row[10]!;

    public string Owner { get; } = row[11]!;

    /// <summary>The settings of the owner, with which checks and views are evaluated.</summary>
    public KeyValuePair<string, string>[] Settings { get; set; } = [];

    /// <summary>The column that owns a sequence, as <c>schema.table.column</c>.</summary>
    public string? OwnedBy { get; set; }

    public List<Column> Columns { get; } = [];

    public List<UniqueIndex> Indexes { get; } = [];

    /// <summary>The name for statements that must not reach inheriting tables. A partitioned table has no rows of its own.</summary>
    public string Only => Kind == 'p' ? Sql : $"only {Sql}";

    /// <summary>The columns whose values are carried. The target computes the generated ones itself.</summary>
    public Column[] Carried => field ??= [.. Columns.Where(static column => column.Generated is null)];

    /// <summary>The positions in <see cref="Carried"/> by which changes name a row, or none if only the whole row does.</summary>
    public int[] Key => field ??= FindKey();

    /// <summary>The key and the columns, one in a line, so that new columns extend the text.</summary>
    public string Shape => field ??= $"{string.Join(',', Key)}\n"
        + string.Concat(Columns.Select(static column => $"{column.Number} {column.Sql} {column.Type} {column.Generated}\n"));

    public Column? Find(string name) => Columns.Find(column => column.Name == name);

    private int[] FindKey()
    {
        UniqueIndex? index = Indexes.Find(index => ReplicaIdentity == 'i' ? index.IsReplicaIdentity : index.IsPrimary);
        int[] key = Array.ConvertAll(index?.Columns ?? [], number => Array.FindIndex(Carried, column => column.Number == number));
        return key.Contains(-1) ? [] : key;
    }
}

/// <summary>The user's objects in one database, as its catalogs list them.</summary>
internal sealed class DatabaseSchema
{
    public const string IsOfUser = $"n.nspname !~ '^(pg_|shardforge_follow|{Fence.Prefix}|information_schema$)'";

    public const string Relations = $"""
        (select c.*, n.nspname, n.nspname || '.' || c.relname as label from pg_class c join pg_namespace n on n.oid = c.relnamespace
         where {IsOfUser} and c.relkind in ('r', 'p', 'S', 'v', 'm', 'f', 'c')
           and c.oid not in (select objid from pg_depend where deptype = 'e' and classid = 'pg_class'::regclass)) c
        """;

    private Dictionary<string, Relation> _byName = [];

    /// <summary>The tables that have rows of their own and can be published.</summary>
    public List<Relation> Tables { get; private set; } = [];

    /// <summary>Those and the unlogged tables, whose changes no stream has.</summary>
    public IEnumerable<Relation> WithRows => All.Where(static relation => relation.Kind == 'r');

    public IEnumerable<Relation> All => _byName.Values;

    public Definitions Objects { get; private set; } = [];

    /// <summary>A hash that any migration changes.</summary>
    public string Fingerprint => Convert.ToHexString(XxHash128.Hash(Encoding.UTF8.GetBytes(string.Join('\n', Objects
        .Select(static entry => $"{entry}").Concat(Tables.Select(static table => table.Shape)).Order(StringComparer.Ordinal)))));

    /// <summary>Reads the catalogs. The session's search path must be empty, so that all names are qualified.</summary>
    public static async Task<DatabaseSchema> ReadAsync(Link link)
    {
        List<string?[]> relations = await link.QueryAsync($"""
            select oid, nspname, relname, relkind, relpersistence, relreplident, relfilenode, coalesce(reltuples, 0)::bigint, relhasrules,
                   relispopulated, oid::regclass, pg_get_userbyid(relowner), pg_relation_filenode(oid)
            from {Relations} where relkind in ('r', 'p', 'S', 'm') order by 1
            """);
        Dictionary<string, Relation> byId = relations.ToDictionary(static row => row[0]!, static row => new Relation(row));
        foreach (string?[] row in relations.TrueForAll(static row => row[12] is null) ? [] : await link.QueryAsync($"""
            select attrelid, sum(a.xmin::text::bigint) from {Relations} join pg_attribute a on attrelid = c.oid
            where relkind = 'r' and attnum > 0 group by 1
            """))
        {
            if (byId.TryGetValue(row[0]!, out Relation? table))
                table.File = table.File with { Columns = row[1] };
        }

        foreach (string?[] row in await link.QueryAsync($"""
            select attrelid, attnum, attname, format_type(atttypid, atttypmod), atttypid, atttypmod, attgenerated, attidentity, attnotnull,
                   pg_get_expr(adbin, adrelid), atthasmissing
            from {Relations} join pg_attribute a on attrelid = c.oid left join pg_attrdef d on adrelid = attrelid and adnum = attnum
            where relkind in ('r', 'p') and attnum > 0 and not attisdropped order by attrelid, attnum
            """))
        {
            byId.GetValueOrDefault(row[0]!)?.Columns.Add(new(int.Parse(row[1]!), row[2]!, row[3]!, uint.Parse(row[4]!), int.Parse(row[5]!))
            {
                Generated = row[6] is "s" or "v" ? row[6] : null,
                IsAlwaysIdentity = row[7] == "a",
                IsNotNull = row[8] == "t",
                Default = row[9],
                BeginsAsNull = row[8] != "t" && row[9] is null && row[10] != "t",
            });
        }

        foreach (string?[] row in await link.QueryAsync("""
            select indrelid, indisprimary, indisreplident, indkey, indnkeyatts,
                   indisunique and not indisexclusion and indimmediate and indisvalid and indpred is null and indexprs is null,
                   indimmediate
            from pg_index where indisunique or indisexclusion
            """))
        {
            byId.GetValueOrDefault(row[0]!)?.Indexes.Add(new UniqueIndex(row[1] == "t", row[2] == "t", row[6] != "t",
                row[5] == "t" ? [.. row[3]!.Split(' ').Take(int.Parse(row[4]!)).Select(static number => int.Parse(number))] : null));
        }

        foreach (string?[] row in await link.QueryAsync("""
            select objid, refobjid, refobjsubid from pg_depend join pg_sequence on seqrelid = objid
            where classid = 'pg_class'::regclass and refclassid = 'pg_class'::regclass and deptype in ('a', 'i')
            """))
        {
            if (byId.TryGetValue(row[0]!, out Relation? sequence) && byId.TryGetValue(row[1]!, out Relation? table))
                sequence.OwnedBy = $"{table.Name}.{table.Columns.Find(column => column.Number == int.Parse(row[2]!))?.Name}";
        }

        DatabaseSchema schema = new()
        {
            _byName = byId.Values.ToDictionary(static relation => relation.Sql),
            Tables = [.. byId.Values.Where(static relation => relation is { Kind: 'r', IsLogged: true })],
            Objects = await Definitions.ReadAsync(link, byId),
        };
        DatabaseSettings settings = await DatabaseSettings.ReadAsync(link);
        settings.AddTo(schema.Objects);
        foreach (Relation relation in schema.All)
            relation.Settings = settings.Of(relation.Owner);
        return schema;
    }

    /// <summary>Returns this database's counterpart of the other one's table or view, or null.</summary>
    public Relation? Find(Relation other) =>
        _byName.GetValueOrDefault(other.Sql) is { } found && (found.Kind == other.Kind || (found.Kind, other.Kind) is ('p', 'r'))
            ? found : null;

    public bool IsSameAs(DatabaseSchema other) =>
        Objects.Count == other.Objects.Count && Objects.All(entry => other.Objects.GetValueOrDefault(entry.Key) == entry.Value)
        && Tables.Select(static table => (table.Id, table.Shape, table.ReplicaIdentity))
            .SequenceEqual(other.Tables.Select(static table => (table.Id, table.Shape, table.ReplicaIdentity)))
        && !Tables.Zip(other.Tables).Any(static pair => pair.First.File.MayBeConvertedSince(pair.Second.File));
}
