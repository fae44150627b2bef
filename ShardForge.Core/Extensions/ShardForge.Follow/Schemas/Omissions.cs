using ShardForge.Follow.Connections;

namespace ShardForge.Follow.Schemas;

/// <summary>Something that a move leaves out or changes although the schemas agree.</summary>
/// <param name="Name">The name under which the user's consent is remembered.</param>
/// <param name="Text">What differs, and the remedy.</param>
internal readonly record struct Omission(string Name, string Text);

/// <summary>Finds what the user has to accept, before the first copy and again before the finish.</summary>
internal static class Omissions
{
    /// <summary>Lists all of it. The target must be in a transaction.</summary>
    public static async Task<List<Omission>> FindAsync(Link source, Link target, DatabaseSchema schema, bool samplesWords)
    {
        List<Omission> found = await FindSideEffectsAsync(target);
        if (await source.ExistsAsync("select from pg_largeobject_metadata"))
            found.Add(new("large objects", "The source has large objects, which are not carried. Store them as bytea."));
        (string ours, string theirs) = (await ReadCollationAsync(source), await ReadCollationAsync(target));
        if (!ours.Equals(theirs, StringComparison.OrdinalIgnoreCase))
        {
            found.Add(new("collation", $"Text sorts by the collation {ours} at the source, and by {theirs} at the target, which changes "
                + "the results of order by, < and min. Give the columns that need it a collation of their own."));
        }

        foreach ((string configuration, string text) in samplesWords ? await Stems.FindAsync(source, target, schema) : [])
            found.Add(new($"stems of {configuration}", text));
        return found;
    }

    /// <summary>Lists the target's triggers and rules that act on the rows which arrive. The source has sent their effects too.</summary>
    public static async Task<List<Omission>> FindSideEffectsAsync(Link target) => (await target.ListAsync("""
        select 'trigger ' || tgname || ' of ' || tgrelid::regclass::text from pg_trigger where tgenabled in ('A', 'R') and not tgisinternal
        union all select 'rule ' || rulename || ' of ' || ev_class::regclass::text from pg_rewrite where ev_enabled in ('A', 'R')
        """)).ConvertAll(static name => new Omission(name,
        $"The target's {name} is enabled for replicas, so it would act on the rows that are carried. Run a plain ENABLE for it."));

    // The columns depend on the version. The built-in provider, and libc's C with any encoding, sort by code points.
    private static async Task<string> ReadCollationAsync(Link link)
    {
        (string[] columns, List<string?[]> rows) =
            await link.QueryWithNamesAsync("select * from pg_database where datname = current_database()");
        Dictionary<string, string?> row = columns.Zip(rows[0]).ToDictionary();
        return row.GetValueOrDefault("datlocprovider") switch
        {
            "i" => $"{row.GetValueOrDefault("datlocale") ?? row.GetValueOrDefault("daticulocale")}-x-icu",
            "b" => "C",
            _ => row["datcollate"]!.Split('.')[0] is not "POSIX" and string name ? name : "C",
        };
    }
}
