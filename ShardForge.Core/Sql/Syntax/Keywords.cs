using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Sql.Syntax;

/// <summary>The category of a keyword, which determines where it may be used as an unquoted name.</summary>
internal enum KeywordKind
{
    /// <summary>Allowed as any name.</summary>
    Unreserved,

    /// <summary>
    /// Allowed as a column or table name, but not as a function or type name, because it starts an expression with special syntax.
    /// </summary>
    ColumnName,

    /// <summary>Allowed as a function or type name, but not as a column or table name, because it is an operator or a join type.</summary>
    FunctionName,

    /// <summary>Allowed as a name only after AS or a dot.</summary>
    Reserved,
}

/// <summary>PostgreSQL's keywords. The categories match PostgreSQL's exactly, because they determine which names need quotes.</summary>
internal static class Keywords
{
    private const string Unreserved = """
        abort absolute access action add admin after aggregate also alter always asensitive assertion assignment at atomic attach
        attribute backward before begin breadth by cache call called cascade cascaded catalog chain characteristics checkpoint class
        close cluster columns comment comments commit committed compression configuration conflict connection constraints content
        continue conversion copy cost csv cube current cursor cycle data database day deallocate declare defaults deferred definer
        delete delimiter delimiters depends depth detach dictionary disable discard document domain double drop each enable encoding
        encrypted enum escape event exclude excluding exclusive execute explain expression extension external family filter finalize
        first following force forward function functions generated global granted groups handler header hold hour identity if immediate
        immutable implicit import include including increment index indexes inherit inherits inline input insensitive insert instead
        invoker isolation key label language large last leakproof level listen load local location lock locked logged mapping match
        matched materialized maxvalue merge method minute minvalue mode month move name names new next nfc nfd nfkc nfkd no normalized
        nothing notify nowait nulls object of off oids old operator option options ordinality others over overriding owned owner
        parallel parameter parser partial partition passing password plans policy preceding prepare prepared preserve prior privileges
        procedural procedure procedures program publication quote range read reassign recheck recursive ref referencing refresh reindex
        relative release rename repeatable replace replica reset restart restrict return returns revoke role rollback rollup routine
        routines rows rule savepoint schema schemas scroll search second security sequence sequences serializable server session set
        sets share show simple skip snapshot sql stable standalone start statement statistics stdin stdout storage stored strict strip
        subscription support sysid system tables tablespace temp template temporary text ties transaction transform trigger truncate
        trusted type types uescape unbounded uncommitted unencrypted unknown unlisten unlogged until update vacuum valid validate
        validator value varying version view views volatile whitespace within without work wrapper write xml year yes zone
        """;

    private const string ColumnName = """
        between bigint bit boolean char character coalesce dec decimal exists extract float greatest grouping inout int integer interval
        least national nchar none normalize nullif numeric out overlay position precision real row setof smallint substring time
        timestamp treat trim values varchar xmlattributes xmlconcat xmlelement xmlexists xmlforest xmlnamespaces xmlparse xmlpi xmlroot
        xmlserialize xmltable
        """;

    private const string FunctionName = """
        authorization binary collation concurrently cross current_schema freeze full ilike inner is isnull join left like natural
        notnull outer overlaps right similar tablesample verbose
        """;

    private const string Reserved = """
        all analyse analyze and any array as asc asymmetric both case cast check collate column constraint create current_catalog
        current_date current_role current_time current_timestamp current_user default deferrable desc distinct do else end except false
        fetch for foreign from grant group having in initially intersect into lateral leading limit localtime localtimestamp not null
        offset on only or order placing primary references returning select session_user some symmetric table then to trailing true
        union unique user using variadic when where window with
        """;

    /// <summary>
    /// The keywords that need AS when used as a column alias. Without AS, <c>select 1 year</c> would be ambiguous with interval syntax.
    /// </summary>
    private const string NeedsAs = """
        array as char character create day except fetch filter for from grant group having hour intersect into isnull limit minute month
        notnull offset on order over overlaps precision returning second to union varying where window with within without year
        """;

    private static readonly Dictionary<string, Keyword> s_all = Load();

    private static readonly Dictionary<string, Keyword>.AlternateLookup<ReadOnlySpan<char>> s_bySpan =
        s_all.GetAlternateLookup<ReadOnlySpan<char>>();

    public static IReadOnlyCollection<Keyword> All => s_all.Values;

    /// <summary>Looks up a keyword. <paramref name="word"/> must be in lower case.</summary>
    public static bool TryGet(ReadOnlySpan<char> word, [NotNullWhen(true)] out Keyword? keyword) => s_bySpan.TryGetValue(word, out keyword);

    private static Dictionary<string, Keyword> Load()
    {
        HashSet<string> needsAs = [.. Split(NeedsAs)];
        Dictionary<string, Keyword> all = new(StringComparer.Ordinal);
        foreach ((KeywordKind kind, string words) in new[]
        {
            (KeywordKind.Unreserved, Unreserved), (KeywordKind.ColumnName, ColumnName),
            (KeywordKind.FunctionName, FunctionName), (KeywordKind.Reserved, Reserved),
        })
        {
            foreach (string word in Split(words))
                all.Add(word, new Keyword(word, kind, !needsAs.Contains(word)));
        }

        return all;
    }

    private static string[] Split(string words) => words.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries);
}

/// <summary>A keyword in lower case. <paramref name="IsBareLabel"/> tells whether it can be a column alias without AS.</summary>
internal sealed record Keyword(string Word, KeywordKind Kind, bool IsBareLabel);
