using ShardForge.Follow.Connections;
using ShardForge.Follow.Schemas;

namespace ShardForge.Follow;

/// <summary>Fills the target's materialized views, whose rows are not in the stream.</summary>
internal static class MaterializedViews
{
    /// <summary>Refreshes each view after those that it reads, with the settings of the database and of its owner.</summary>
    /// <returns>A sentence for each view that cannot be filled.</returns>
    public static async Task<List<string>> RefreshAsync(Attempt attempt, List<Relation> views)
    {
        if (views.Count == 0)
            return [];
        await using Link writer = await attempt.Target.Endpoint.OpenAsync(
            FollowState.LabelOf(attempt.Owner), SessionKind.Application, attempt.CancellationToken);
        List<Relation> open = await SortAsync(attempt.Target, views);
        while (true)
        {
            // The catalog does not know that a view reads another through a function, so a failed one is tried again after the others.
            Dictionary<Relation, string> failed = [];
            foreach (Relation view in open)
            {
                try
                {
                    await writer.UseSettingsAsync(view.Settings);
                    await writer.ExecuteAsync($"refresh materialized view {view.Sql}");
                }
                catch (ServerException refusal) when (!refusal.IsTransient)
                {
                    failed[view] = $"The materialized view {view.Name} cannot be filled: {refusal.Reason}";
                }
            }

            if (failed.Count == 0 || failed.Count == open.Count)
                return [.. failed.Values];
            open = open.FindAll(failed.ContainsKey);
        }
    }

    private static async Task<List<Relation>> SortAsync(Link target, List<Relation> views)
    {
        ILookup<uint, uint> reads = (await target.QueryAsync("""
            select distinct ev_class, refobjid from pg_rewrite r join pg_depend on objid = r.oid
            where classid = 'pg_rewrite'::regclass and refclassid = 'pg_class'::regclass and rulename = '_RETURN'
            """)).ToLookup(static row => uint.Parse(row[0]!), static row => uint.Parse(row[1]!));
        Dictionary<uint, int> places = [];
        HashSet<uint> seen = [];
        foreach (Relation view in views.OrderBy(static view => view.Id))
            Visit(view.Id);
        return [.. views.OrderBy(view => places[view.Id])];

        void Visit(uint id)
        {
            if (!seen.Add(id))
                return;
            foreach (uint read in reads[id])
                Visit(read);
            places[id] = places.Count;
        }
    }
}
