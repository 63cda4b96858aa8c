# Stands in for the chart of Cilium. It has the two files that Ichor's check reads, under the same names.
apiVersion: v2
name: cilium
version: 0.0.0
