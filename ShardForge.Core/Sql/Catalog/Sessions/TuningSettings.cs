namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>PostgreSQL's planner, memory, logging and socket settings that scripts and drivers commonly set, with their defaults.</summary>
/// <remarks>They never change a result in PostgreSQL. Here a session stores and shows them, but they have no effect, except
/// that <c>enable_indexscan</c> turns vector indexes off.</remarks>
internal static class TuningSettings
{
    private const string Defaults = """
        enable_async_append=on enable_bitmapscan=on enable_gathermerge=on enable_hashagg=on enable_hashjoin=on enable_incremental_sort=on
        enable_indexonlyscan=on enable_indexscan=on enable_material=on enable_memoize=on enable_mergejoin=on enable_nestloop=on
        enable_parallel_append=on enable_parallel_hash=on enable_partition_pruning=on enable_partitionwise_aggregate=off
        enable_partitionwise_join=off enable_presorted_aggregate=on enable_seqscan=on enable_sort=on enable_tidscan=on geqo=on
        geqo_threshold=12 from_collapse_limit=8 join_collapse_limit=8 plan_cache_mode=auto constraint_exclusion=partition
        seq_page_cost=1 random_page_cost=4 cpu_tuple_cost=0.01 cpu_index_tuple_cost=0.005 cpu_operator_cost=0.0025
        cursor_tuple_fraction=0.1 default_statistics_target=100 effective_cache_size=4GB effective_io_concurrency=1
        jit_above_cost=100000 jit_inline_above_cost=500000 jit_optimize_above_cost=500000
        max_parallel_workers=8 max_parallel_workers_per_gather=2 max_parallel_maintenance_workers=2 parallel_setup_cost=1000
        parallel_tuple_cost=0.1 min_parallel_table_scan_size=8MB min_parallel_index_scan_size=512kB
        parallel_leader_participation=on default_toast_compression=pglz max_stack_depth=2MB
        maintenance_work_mem=64MB temp_buffers=8MB vacuum_cost_delay=0 gin_pending_list_limit=4MB gin_fuzzy_search_limit=0
        tcp_keepalives_count=0 tcp_keepalives_idle=0 tcp_keepalives_interval=0 tcp_user_timeout=0 client_connection_check_interval=0
        log_min_messages=warning log_min_error_statement=error log_duration=off
        default_transaction_deferrable=off transaction_deferrable=off
        commit_delay=0 debug_parallel_query=off log_error_verbosity=default log_lock_waits=off maintenance_io_concurrency=10
        recursive_worktable_factor=10 track_io_timing=off vacuum_freeze_min_age=50000000 wal_compression=off
        geqo_effort=5 geqo_generations=0 geqo_pool_size=0 geqo_seed=0 geqo_selection_bias=2 jit_expressions=on jit_tuple_deforming=on
        commit_siblings=5 log_temp_files=-1 track_functions=none stats_fetch_consistency=cache vacuum_cost_limit=200
        vacuum_freeze_table_age=150000000 vacuum_buffer_usage_limit=256kB logical_decoding_work_mem=64MB
        """;

    private static readonly Dictionary<string, string> s_all = Defaults.Split((char[])[' ', '\n'])
        .Select(static setting => setting.Split('='))
        .ToDictionary(static parts => parts[0], static parts => parts[1], StringComparer.Ordinal);

    public static IReadOnlyDictionary<string, string> All => s_all;

    /// <summary>Whether a setting takes whole numbers. Costs and a few others have a whole default, but are real numbers.</summary>
    public static bool IsInteger(string key) => s_all.TryGetValue(key, out string? value) && value.All(char.IsAsciiDigit)
        && !key.EndsWith("_cost", StringComparison.Ordinal)
        && key is not ("vacuum_cost_delay" or "recursive_worktable_factor" or "geqo_seed" or "geqo_selection_bias");
}
