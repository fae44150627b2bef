namespace ShardForge.Transactions.History;

/// <summary>The handle by which a scan's enumerator keeps its snapshot's versions from being collected.</summary>
/// <remarks>
/// If an enumerator is abandoned without being disposed, this handle's finalizer releases the snapshot. <see cref="OpenSnapshots"/>
/// references only the registration, so it does not keep the handle alive. If the application keeps the enumerator but stops reading, the
/// snapshot is released after <see cref="IdleMax"/>.
/// </remarks>
internal sealed class OpenScan(OpenSnapshots.Registration registration) : IDisposable
{
    /// <summary>The longest idle time between two entries. It is generous enough for a long pause in a debugger.</summary>
    public static readonly TimeSpan IdleMax = TimeSpan.FromHours(1);

    /// <summary>The idle time after which the scan is reported in the status and the log.</summary>
    public static readonly TimeSpan IdleWarning = TimeSpan.FromMinutes(5);

    ~OpenScan()
    {
        try
        {
            registration.Dispose();
        }
        catch (Exception)
        {
            // The constructor may have failed halfway, or the heap is full. A leak is better than the end of the process.
        }
    }

    /// <summary>Records that the reader has advanced.</summary>
    /// <exception cref="HistoryGoneException">The scan was idle for too long, and its snapshot was released.</exception>
    public void Move()
    {
        if (registration.IsGivenUp)
            throw new HistoryGoneException(
                $"The scan as of {registration.At.Time:O} stood still for more than {IdleMax.TotalMinutes:0} minutes between two entries. "
                + "Its snapshot was released. Start the scan again.");
        if (!registration.HasMoved)
            registration.HasMoved = true;
    }

    public void Dispose()
    {
        GC.SuppressFinalize(this);
        registration.Dispose();
    }
}
