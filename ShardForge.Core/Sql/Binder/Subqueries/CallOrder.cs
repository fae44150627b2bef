namespace ShardForge.Sql.Binder.Subqueries;

/// <summary>How a query level binds the calls that read or change settings; see <see cref="OrderedCalls"/>.</summary>
internal enum CallOrder
{
    /// <summary>Only <c>set_config</c> is a step. After a call that reads, it is plain too, so that it does not overtake that.</summary>
    OutsideList,

    /// <summary>Calls are plain, because that is cheaper or because there can be no steps. None has been bound so far.</summary>
    Plain,

    /// <summary>The list reads the clock, or an expression outside a list has read a setting.</summary>
    PlainRead,

    /// <summary>The list changes a setting.</summary>
    PlainChange,

    /// <summary>The list is bound again, and each call that reads or changes a setting is a step.</summary>
    Steps,

    /// <summary>The same in a query with groups or aggregates.</summary>
    GroupedSteps,

    /// <summary>Everything that is not immutable is a step, such as a cast that depends on the time zone.</summary>
    StableSteps,
}
