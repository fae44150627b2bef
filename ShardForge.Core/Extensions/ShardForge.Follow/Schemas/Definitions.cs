using System.Buffers;
using System.IO.Hashing;
using System.Text;
using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Schemas;

/// <summary>The whole definition of each of the user's objects, by a name that both sides share.</summary>
/// <remarks>
/// A definition is the text that the server prints for the object, followed by its comment and every column of its row in the catalog. So
/// a property is noticed unless it is listed as being none. Version 0.5 stored the printed text alone.
/// <code>
/// "view public.recent"  =  5d41402a… ␟ relkind=v ␟ relowner=10 ␟ reloptions={security_invoker=true} ␟
/// </code>
/// </remarks>
internal sealed class Definitions : Dictionary<string, string>
{
    /// <summary>The key under which <see cref="Parse"/> returns the printed text.</summary>
    public const string Printed = "";

    private const char Separator = '\u001f';
    private const int ValueCharactersMax = 32;

    private const string Label = "n.nspname || '.' || ";
    private const string OfRelation = $"{DatabaseSchema.Relations} join";

    // These columns identify a row, are derived from others, or are changed by maintenance. The replica identity is compared with the
    // rows that arrive, and parse trees are compared in their printed form.
    private static readonly SearchValues<string> s_ignored = SearchValues.Create(
        """
        oid relfilenode reltablespace relpages reltuples relallvisible relallfrozen reltoastrelid relhasindex relnatts relchecks relhasrules
        relhastriggers relhassubclass relispopulated relreplident relrewrite relfrozenxid relminmxid relpartbound attcacheoff attlen
        attbyval attalign atthasdef atthasmissing attmissingval indexrelid indcheckxmin indisclustered indisreplident indexprs indpred
        conindid conbin tgconstrindid tgqual polqual polwithcheck ev_qual ev_action proargdefaults prosqlbody typlen typbyval typalign
        typstorage typdefaultbin stxexprs collversion extconfig extcondition extrelocatable
        """.Split([' ', '\n', '\r'], StringSplitOptions.RemoveEmptyEntries), StringComparison.Ordinal);

    // Each kind has its catalog, whose rows are called x, an object's name, its printed text, and the FROM and WHERE clauses.
    private static readonly (string Catalog, string Name, string Text, string From, string Where)[] s_kinds =
    [
        ("pg_namespace", "'schema ' || n.nspname", "''", "pg_namespace x join pg_namespace n on n.oid = x.oid", DatabaseSchema.IsOfUser),
        ("pg_class", "case when x.relkind in ('r', 'p') then 'table ' else 'view ' end || label",
            Hashed("case when x.relkind in ('v', 'm') then pg_get_viewdef(x.oid) "
                + "else concat(pg_get_expr(x.relpartbound, x.oid), x.relrowsecurity, x.relforcerowsecurity) end"),
            $"{OfRelation} pg_class x on x.oid = c.oid", "x.relkind in ('r', 'p', 'v', 'm')"),
        ("pg_class", "'foreign table ' || label", "''", $"{OfRelation} pg_class x on x.oid = c.oid", "x.relkind = 'f'"),
        ("pg_class", "'index ' || nspname || '.' || x.relname", Hashed("pg_get_indexdef(x.oid)"),
            $"{OfRelation} pg_index i on i.indrelid = c.oid join pg_class x on x.oid = i.indexrelid",
            "i.indisvalid and not i.indisprimary and not x.relispartition"),
        ("pg_constraint", "'constraint ' || conname || ' of ' || label", Hashed("pg_get_constraintdef(x.oid)"),
            $"{OfRelation} pg_constraint x on x.conrelid = c.oid",
            "contype in ('p', 'f', 'c', 'u', 'x') and conparentid = 0 and coninhcount = 0"),
        ("pg_trigger", "'trigger ' || tgname || ' of ' || label", Hashed("pg_get_triggerdef(x.oid)"),
            $"{OfRelation} pg_trigger x on x.tgrelid = c.oid", $"not tgisinternal and tgparentid = 0 and tgname !~ '^{Fence.Prefix}'"),
        ("pg_policy", "'policy ' || polname || ' of ' || label",
            Hashed("concat(pg_get_expr(polqual, polrelid), pg_get_expr(polwithcheck, polrelid))"),
            $"{OfRelation} pg_policy x on x.polrelid = c.oid", "true"),
        ("pg_rewrite", "'rule ' || rulename || ' of ' || label", Hashed("pg_get_ruledef(x.oid)"),
            $"{OfRelation} pg_rewrite x on x.ev_class = c.oid", "rulename <> '_RETURN'"),
        InSchema("pg_proc", "function", "pro", "proname || '(' || oidvectortypes(proargtypes) || ')'",
            "case when prokind in ('f', 'p') then pg_get_functiondef(x.oid) end"),
        InSchema("pg_type", "type", "typ", "typname", "typdefault",
            where: "(typtype in ('e', 'd', 'r') or typrelid in (select oid from pg_class where relkind = 'c'))"),
        ("pg_enum", $"'value ' || enumlabel || ' of the enum ' || {Label}typname", Hashed("''"),
            "pg_enum x join pg_type t on t.oid = enumtypid join pg_namespace n on n.oid = typnamespace", DatabaseSchema.IsOfUser),
        ("pg_constraint", $"'constraint ' || conname || ' of ' || {Label}typname", Hashed("pg_get_constraintdef(x.oid)"),
            "pg_constraint x join pg_type t on t.oid = contypid join pg_namespace n on n.oid = typnamespace",
            $"contype = 'c' and {DatabaseSchema.IsOfUser}"),
        InSchema("pg_collation", "collation", "coll", "collname"),
        InSchema("pg_operator", "operator", "opr",
            "oprname || '(' || format_type(oprleft, null) || ', ' || format_type(oprright, null) || ')'"),
        InSchema("pg_opclass", "operator class", "opc", "opcname"),
        InSchema("pg_statistic_ext", "statistics object", "stx", "stxname", "pg_get_statisticsobjdef(x.oid)"),
        InSchema("pg_ts_dict", "text search dictionary", "dict", "dictname"),
        InSchema("pg_ts_config", "text search configuration", "cfg", "cfgname",
            "(select string_agg(maptokentype || ' ' || mapdict, ',' order by maptokentype, mapseqno) from pg_ts_config_map "
            + "where mapcfg = x.oid)"),
        ("pg_cast", "'cast from ' || format_type(castsource, null) || ' to ' || format_type(casttarget, null)", "''", "pg_cast x",
            $"x.oid >= 16384 and {IsOwn("pg_cast")}"),
        ("pg_event_trigger", "'event trigger ' || evtname", "''", "pg_event_trigger x", IsOwn("pg_event_trigger")),
        ("pg_extension", "'extension ' || extname", "''", "pg_extension x", "extname <> 'plpgsql'"),

        // The two sides seldom have the same name for their superuser.
        ("pg_default_acl", "'privilege by default of ' || case when rolsuper then 'a superuser' else rolname::text end "
            + "|| ' on objects of the kind ' || defaclobjtype::text || coalesce(' in ' || nspname, '')", "''",
            "pg_default_acl x join pg_roles r on r.oid = defaclrole left join pg_namespace n on n.oid = defaclnamespace",
            "true order by x.oid"),
    ];

    // The rows of these catalogs have no id of their own. A query returns a name, a printed text, a comment, and then properties.
    private static readonly string[] s_parts =
    [
        $"""
        select 'column ' || label || '.' || attname,
               case when attnotnull then 'True ' else 'False ' end || coalesce(pg_get_expr(adbin, adrelid), ''), description, x.*
        from {OfRelation} pg_attribute x on attrelid = c.oid left join pg_attrdef on adrelid = attrelid and adnum = attnum
        left join pg_description on objoid = attrelid and classoid = 'pg_class'::regclass and objsubid = attnum
        where relkind <> 'S' and attnum > 0 and not attisdropped
        """,
        $"""
        select 'parent ' || inhparent::regclass::text || ' of ' || label, '', null
        from {OfRelation} pg_inherits on inhrelid = c.oid where not relispartition
        """,
    ];

    /// <summary>The properties that this server's catalogs have. They depend on its version.</summary>
    public HashSet<string> Properties { get; } = [];

    /// <summary>Reads the catalogs. The session's search path must be empty, so that all names are qualified.</summary>
    /// <param name="link">The session.</param>
    /// <param name="sequences">The sequences by their ids.</param>
    public static async Task<Definitions> ReadAsync(Link link, Dictionary<string, Relation> sequences)
    {
        Definitions all = [];
        foreach (string query in s_kinds.Select(static kind => $"""
            select {kind.Name}, {kind.Text}, description, x.* from {kind.From}
            left join pg_description on objoid = x.oid and classoid = '{kind.Catalog}'::regclass and objsubid = 0 where {kind.Where}
            """).Concat(s_parts))
        {
            await all.AddAsync(link, query, static name => name.Replace("\"", "", StringComparison.Ordinal));
        }

        // A column's own sequence keeps its name when the table is renamed, so the two sides may name it differently.
        await all.AddAsync(link, """
            select seqrelid, '', obj_description(seqrelid, 'pg_class'), relowner, relacl, relpersistence, x.*
            from pg_sequence x join pg_class c on c.oid = seqrelid
            """, id => !sequences.TryGetValue(id, out Relation? sequence) ? null
                : sequence.OwnedBy is { } column ? $"sequence of {column}" : $"sequence {sequence.Name}");
        return all;
    }

    /// <summary>Returns the properties of a definition. Those that are null, empty, false or zero are left out.</summary>
    public static Dictionary<string, string> Parse(string definition)
    {
        string[] parts = definition.Split(Separator);
        Dictionary<string, string> properties = new() { [Printed] = parts[0] };
        foreach (string[] pair in parts.Skip(1).Select(static part => part.Split('=', 2)).Where(static pair => pair.Length == 2))
            properties[pair[0]] = pair[1];
        return properties;
    }

    /// <summary>Whether a stored definition has its properties, and not only the printed text.</summary>
    public static bool IsWhole(string definition) => definition.EndsWith(Separator);

    /// <summary>Adds an object that has only a value.</summary>
    public void AddValue(string name, string value) => this[name] = $"{Shorten(value, isSecret: true)}{Separator}";

    private static string Hashed(string text) => $"md5(coalesce({text}, ''))";

    // Objects of extensions are left out, as are those that exist only as a part of another one, such as the row type of a table.
    private static string IsOwn(string catalog) =>
        $"x.oid not in (select objid from pg_depend where deptype in ('e', 'i') and classid = '{catalog}'::regclass)";

    private static (string, string, string, string, string) InSchema(
        string catalog, string kind, string prefix, string name, string text = "''", string where = "true") =>
        (catalog, $"'{kind} ' || {Label}{name}", Hashed(text), $"{catalog} x join pg_namespace n on n.oid = {prefix}namespace",
            $"{DatabaseSchema.IsOfUser} and {IsOwn(catalog)} and {where}");

    private static string Shorten(string value, bool isSecret = false) => isSecret || value.Length > ValueCharactersMax
        || value.Contains(Separator) ? $"#{XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(value)):x}" : value;

    private async Task AddAsync(Link link, string query, Func<string, string?> nameOf)
    {
        (string[] columns, List<string?[]> rows) = await link.QueryWithNamesAsync(query);
        int[] kept = [.. Enumerable.Range(2, columns.Length - 2).Where(at => !s_ignored.Contains(columns[at]))];
        Properties.UnionWith(kept.Select(at => columns[at]));
        foreach (string?[] row in rows)
        {
            if (row[0] is not { } key || nameOf(key) is not { } name)
                continue;
            this[name] = $"{row[1]}{Separator}" + string.Concat(kept.Where(at => row[at] is not (null or "" or "f" or "0"))
                .Select(at => $"{columns[at]}={Shorten(row[at]!)}{Separator}"));
        }
    }
}
