"""ActiveMQ Classic and Artemis, over STOMP."""
